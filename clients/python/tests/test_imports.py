"""The modules form layers: none imports itself through others, except for type annotations."""

import ast
from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parent.parent / "src" / "proglog"


def imported_names(node: ast.AST) -> Iterator[str]:
    """Yield the full names that the code imports at run time, also in its functions."""
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        module = f"proglog.{node.module or ''}".rstrip(".") if node.level else node.module
        yield from (f"{module}.{alias.name}" for alias in node.names)
    elif isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
        for statement in node.orelse:
            yield from imported_names(statement)
    else:
        for child in ast.iter_child_nodes(node):
            yield from imported_names(child)


def find_cycle(sources: Mapping[str, str]) -> list[str]:
    """Return the modules of one cycle, or an empty list."""
    graph: TopologicalSorter[str] = TopologicalSorter()
    for module, source in sources.items():
        for name in imported_names(ast.parse(source)):
            package, member, *_ = f"{name}.".split(".")
            if package == "proglog" and member != "_gen":
                graph.add(module, member if member in sources else "__init__")
    try:
        graph.prepare()
    except CycleError as error:
        return list(error.args[1])
    return []


def test_no_modules_import_each_other_at_run_time() -> None:
    sources = {path.stem: path.read_text("utf-8") for path in PACKAGE.glob("*.py")}
    assert "__init__" in sources
    assert find_cycle(sources) == []


@pytest.mark.parametrize(
    "source",
    [
        "from .upper import Name",
        "from . import upper",
        "from proglog import Name",
        "import proglog.upper",
        "def function():\n  from .upper import Name",
        "if TYPE_CHECKING:\n  pass\nelse:\n  from . import upper",
    ],
)
def test_each_form_of_import_counts_for_a_cycle(source: str) -> None:
    others = {"__init__": "from .upper import Name", "upper": "from . import lower"}
    assert "lower" in find_cycle({**others, "lower": source})
