"""Frameworks and ``mock.create_autospec`` read signatures, which evaluates their annotations."""

import importlib
import inspect
import pkgutil
import unittest

import fastpaca


class SignaturesTest(unittest.TestCase):
    def test_each_public_method_has_a_readable_signature(self) -> None:
        names = [module.name for module in pkgutil.iter_modules(fastpaca.__path__) if module.name[0] != "_"]
        modules = [fastpaca, *(importlib.import_module(f"fastpaca.{name}") for name in names)]
        classes = {each for module in modules for _, each in inspect.getmembers(module, inspect.isclass)}
        methods = {
            method
            for each in classes
            for _, method in inspect.getmembers(each, inspect.isfunction)
            if method.__module__.startswith("fastpaca")
        }
        self.assertIn(fastpaca.AsyncContext.append, methods)
        for method in methods:
            with self.subTest(method.__qualname__):
                inspect.signature(method)
