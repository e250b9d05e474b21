"""`holder.py URL`: holds a lock forever, and prints the port of its metrics."""

import sys
import threading

import leasehold
import leasehold.prometheus
import prometheus_client

client = leasehold.connect(sys.argv[1], metrics={"labels": {"language": "python"}})
prometheus_client.REGISTRY.register(leasehold.prometheus.Collector(client))
server, _ = prometheus_client.start_http_server(0, "127.0.0.1")
with client.lock("invoice:42", ttl=15):
    print(server.server_port, flush=True)
    threading.Event().wait()
