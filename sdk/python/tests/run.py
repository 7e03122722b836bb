"""Runs the tests against a server of this repository: `run.py`, or `run.py test_client` for one file."""

import asyncio.constants
import contextlib
import gc
import os
import random
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).parents[3]
KEY = "key-of-the-tests"
# test/support/programs.ts explains the flag and the variable.
SERVER = ["node", "--max-opt=2", os.environ.get("TEST_SERVER", str(ROOT / "src/main.ts"))]


class Server:
    def __init__(self, directory: str, **env: str) -> None:
        """``env``: more settings. With TLS, the certificate is its own authority."""
        self.port = free_port()
        certificate = env.get("FASTPACA_TLS_CERT")
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.port}"
        self.ssl_context = ssl.create_default_context(cafile=certificate) if certificate else None
        self._log = Path(directory, "log")
        data = Path(directory, "data")
        self._env = {
            "PATH": os.environ["PATH"],
            "NODE_COMPILE_CACHE": str(ROOT / "node_modules/.cache/compile"),
            "PORT": str(self.port),
            "FASTPACA_HOST": "127.0.0.1",
            "FASTPACA_API_KEY": KEY,
            "FASTPACA_RAFT_DATA_DIR": str(data),
            "FASTPACA_BALLAST_BYTES": "1048576",
            "TEST_INTERVAL_SCALE": "0.25",
            **env,
        }
        self.start()

    def start(self) -> None:
        with self._log.open("a") as log:
            self._process = subprocess.Popen(SERVER, env=self._env, stdout=log, stderr=log)
        try:
            until("the server to start", self._is_ready)
        except TimeoutError as error:
            self.kill()
            raise RuntimeError(self._log.read_text()[-2000:]) from error

    def kill(self) -> None:
        self._process.send_signal(signal.SIGKILL)
        self._process.wait()

    def _is_ready(self) -> bool:
        if self._process.poll() is not None:
            raise RuntimeError(f"the server ended while starting:\n{self._log.read_text()[-2000:]}")
        try:
            with urllib.request.urlopen(f"{self.url}/health/ready", context=self.ssl_context) as answer:
                return answer.status == 200
        except urllib.error.URLError, ConnectionError:
            return False


def free_port() -> int:
    """Below the range of outgoing connections, as a restarted server must find its port free."""
    while True:
        port = random.randrange(10_000, 32_000)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port


def until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.02)


server: Server


def main() -> None:
    global server
    # Ends the server, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # The frameworks make millions of objects that stay.
    gc.set_threshold(100_000)
    # unittest's event loops keep their checks, but record no stack for each callback.
    asyncio.constants.DEBUG_STACK_DEPTH = 0
    with tempfile.TemporaryDirectory() as directory:
        server = Server(directory)
        os.environ |= {"FASTPACA_URL": server.url, "FASTPACA_API_KEY": KEY}
        # The tests import this module by its name.
        sys.modules["run"] = sys.modules[__name__]
        try:
            # Scripts like those of the README leave connections open.
            unittest.main(
                module=None,
                warnings="ignore",
                buffer=True,
                argv=["run.py", *(sys.argv[1:] or ["discover", "-s", str(Path(__file__).parent)])],
            )
        finally:
            server.kill()


if __name__ == "__main__":
    main()
