"""Creates Neutron's tables from its models, because its migrations do not support SQLite."""

import sqlalchemy
from neutron.db.migration.models import head
from neutron.db.models.securitygroup_default_rules import SecurityGroupDefaultRule as Rule

engine = sqlalchemy.create_engine("sqlite:///neutron.db")
with engine.begin() as connection:
    # Readers then never wait for a writer.
    connection.exec_driver_sql("PRAGMA journal_mode = WAL")
    head.get_metadata().create_all(connection)

# A migration adds these rules: all groups may send, and the default group admits its own ports.
with sqlalchemy.orm.Session(engine) as session, session.begin():
    for family in ["IPv4", "IPv6"]:
        both = dict(ethertype=family, used_in_default_sg=True)
        session.add(Rule(direction="egress", **both))
        session.add(
            Rule(direction="ingress", remote_group_id="PARENT", used_in_non_default_sg=False, **both)
        )
