"""A TCP proxy before the server: counts the bytes of both directions, and loses every second answer if asked to."""

import contextlib
import socket
import threading

import run


class Proxy:
    def __init__(self, is_lossy: bool = False) -> None:
        self.bytes = 0
        self.answers = 0
        self.losses = 0
        self._is_lossy = is_lossy
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                node = socket.create_connection(("127.0.0.1", run.server.port))
                # httpx sends head and body apart.
                node.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._forward, args=(client, node, False), daemon=True).start()
                threading.Thread(target=self._forward, args=(node, client, True), daemon=True).start()

    def _forward(self, source: socket.socket, target: socket.socket, is_answer: bool) -> None:
        with source, contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                self.bytes += len(data)
                self.answers += is_answer
                if is_answer and self._is_lossy and self.answers % 2:
                    self.losses += 1
                    break
                target.sendall(data)
            for end in (source, target):
                end.shutdown(socket.SHUT_RDWR)
