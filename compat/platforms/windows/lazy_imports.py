"""Imitates ``lazy import`` for Python 3.14, the newest build for Windows that conda-forge has.

Merely removing the keyword would import modules that Windows lacks. So ``rewritten`` replaces each lazy import with a
call of ``defer``, and the import runs when Python, missing the name among the module's globals, asks its builtins.
"""

import ast
import builtins


def rewritten(source: str) -> str:
    """The source for Python 3.14, which must find this file as the top-level module ``lazy_imports``."""
    return ast.unparse(_Rewriter().visit(ast.parse(source)))


class _Rewriter(ast.NodeTransformer):
    def visit_Import(self, node: ast.Import | ast.ImportFrom) -> ast.AST:
        if not node.is_lazy:
            return node
        start = f"from {node.module} " if isinstance(node, ast.ImportFrom) else ""
        statements = {each.asname or each.name: f"{start}import {ast.unparse(each)}" for each in node.names}
        return ast.parse(f"__import__('lazy_imports').defer(globals(), {statements!r})").body[0]

    visit_ImportFrom = visit_Import


class _Builtins(dict):
    def __init__(self, namespace: dict) -> None:
        super().__init__(vars(builtins))
        self.namespace = namespace
        self.statements: dict[str, str] = {}

    def __missing__(self, name: str) -> object:
        exec(self.statements[name], self.namespace)
        return self.namespace[name]

    def attribute(self, name: str) -> object:
        if name not in self.statements:
            raise AttributeError(name)
        return self[name]


def defer(namespace: dict, statements: dict[str, str]) -> None:
    """Makes the first use of each name run its import statement in the module whose globals are ``namespace``."""
    if not isinstance(namespace["__builtins__"], _Builtins):
        namespace["__builtins__"] = _Builtins(namespace)
        namespace["__getattr__"] = namespace["__builtins__"].attribute
    namespace["__builtins__"].statements |= statements
