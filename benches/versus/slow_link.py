"""A relay on loopback that holds each byte back, as a long link does. Requests that are sent together still share a round trip."""

import asyncio
import threading


class SlowLink:
    def __init__(self, node_port: int) -> None:
        self.node_port = node_port
        self.round_trip_s = 0.0
        self.loop = asyncio.new_event_loop()
        server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", 0))
        self.port: int = server.sockets[0].getsockname()[1]
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # The handshake of TCP takes a round trip too.
        await asyncio.sleep(self.round_trip_s)
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", self.node_port)
        await asyncio.gather(self.forward(reader, node_writer), self.forward(node_reader, writer), return_exceptions=True)

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while data := await reader.read(1 << 20):
                self.loop.call_later(self.round_trip_s / 2, writer.write, data)
        finally:
            self.loop.call_later(self.round_trip_s, writer.close)
