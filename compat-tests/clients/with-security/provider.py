"""An identity provider on loopback that gives an unsigned token to whoever asks. It prints its URL."""

import base64
import json
import time
from http.server import BaseHTTPRequestHandler, HTTPServer


def encode(part: dict) -> str:
    return base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        token = f"{encode({'alg': 'none'})}.{encode({'sub': 'service', 'exp': int(time.time()) + 60})}."
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"access_token": token}).encode())


server = HTTPServer(("127.0.0.1", 0), Handler)
print(f"http://127.0.0.1:{server.server_port}/token", flush=True)
server.serve_forever()
