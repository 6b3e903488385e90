"""Lets the threads and processes of Neutron share a SQLite file, by committing each statement.

SQLite has one lock for all writers. Neutron waits for OVN inside transactions, while its thread for
OVN writes too, so both would wait for each other. The price is that nothing is rolled back.
"""

import sqlalchemy


@sqlalchemy.event.listens_for(sqlalchemy.Engine, "before_cursor_execute", retval=True)
def skip_begin(connection, cursor, statement, parameters, context, executemany):
    return "SELECT 1" if statement == "BEGIN" else statement, parameters
