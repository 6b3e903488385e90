# Neutron parses the command line too, so gunicorn gets its options here.
wsgi_app = "neutron.wsgi.api:application"
bind = "unix:api.sock"
control_socket_disable = True
timeout = 0
