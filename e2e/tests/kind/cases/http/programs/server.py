"""A gRPC server on port 8081, and a WebSocket server on port 8082.

Both serve every path, so only a rule can deny one. They reply with the message and the client's
address.
"""

import socket
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote

import grpc
from websockets.sync.server import serve


def reply(message, address):
    return f"{message} {address.strip('[]').removeprefix('::ffff:')}"


def call(message, context):
    # The peer has the form ipv6:%5B::1%5D:40000.
    address = unquote(context.peer()).partition(":")[2].rpartition(":")[0]
    return reply(message.decode(), address).encode()


def echo(connection):
    for message in connection:
        connection.send(reply(message, connection.remote_address[0]))


class EveryMethod(grpc.GenericRpcHandler):
    def service(self, _):
        return grpc.unary_unary_rpc_method_handler(call)


server = grpc.server(ThreadPoolExecutor(), [EveryMethod()])
server.add_insecure_port("[::]:8081")
server.start()
listener = socket.create_server(("::", 8082), family=socket.AF_INET6, dualstack_ipv6=True)
serve(echo, sock=listener).serve_forever()
