"""Turns samples into commands. A compiler runs once for all samples, because it starts slowly."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

import pytest
from samples import ROOT, Sample

Command = list[str | Path]

PEERS = Path(os.environ.get("LEASEHOLD_PEERS", ROOT / ".cache/peers"))
KOTLIN = ROOT / "bindings/kotlin"
# These processes are too short to benefit from the optimizing JIT compiler or a parallel collector.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def require(name: str, path: Path) -> None:
    """Skips the test if ``path`` was not built, or fails it if REQUIRE lists ``name``."""
    if not path.exists():
        required = name in os.environ.get("REQUIRE", "").replace(",", " ").split()
        (pytest.fail if required else pytest.skip)(f"{name} is unavailable: {path} is missing")


def run_tool(*command: str | Path) -> str:
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    if result.returncode:
        pytest.fail(f"{command[0]} failed:\n{result.stderr or result.stdout}", pytrace=False)
    return result.stdout


def write(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def padded(sample: Sample) -> str:
    """Returns the code after blank lines, so that errors have the page's line numbers."""
    return "\n" * (sample.line - 1) + sample.code


def python(samples: list[Sample], directory: Path) -> list[Command]:
    peers = "".join(map(str, PEERS.glob("python/lib/python*/site-packages")))
    interpreter: Command = ["env", f"PYTHONPATH={peers}", sys.executable]
    return [[*interpreter, write(directory / f"{s.identifier}.py", padded(s))] for s in samples]


def js(samples: list[Sample], directory: Path) -> list[Command]:
    require("node", ROOT / "node/dist")
    modules = directory / "node_modules"
    modules.mkdir()
    (modules / "leasehold").symlink_to(ROOT / "node")
    for name in ("prom-client", "@opentelemetry"):
        (modules / name).symlink_to(ROOT / "node/node_modules" / name)
    for package in PEERS.glob("node/node_modules/*"):
        (modules / package.name).symlink_to(package)
    return [["node", write(directory / f"{s.identifier}.mjs", padded(s))] for s in samples]


def jvm_classpath() -> str:
    dependencies = KOTLIN / "target/classpath"
    require("kotlin", dependencies)
    peers = map(str, sorted(PEERS.glob("jvm/lib/*.jar")))
    return ":".join([str(KOTLIN / "target/classes"), dependencies.read_text().strip(), *peers])


def kotlin_compiler() -> str:
    """Returns the class path of the compiler that Maven downloaded to build the package."""

    def artifact(group: str, name: str, version: str) -> Path:
        return ROOT.joinpath(
            ".cache/maven", *group.split("."), name, version, f"{name}-{version}.jar"
        )

    version = ElementTree.parse(KOTLIN / "pom.xml").findtext(".//{*}kotlin.version", "")
    compiler = artifact("org.jetbrains.kotlin", "kotlin-compiler-embeddable", version)
    jars = [str(compiler)]
    for dependency in ElementTree.parse(compiler.with_suffix(".pom")).findall(".//{*}dependency"):
        coordinates = (
            dependency.findtext("{*}" + tag, "") for tag in ("groupId", "artifactId", "version")
        )
        jars.append(str(artifact(*coordinates)))
    return ":".join([*jars, (KOTLIN / "target/classpath").read_text().strip()])


def write_in_package(sample: Sample, directory: Path, name: str) -> Path:
    return write(
        directory / sample.identifier / name, f"package {sample.identifier};{padded(sample)}"
    )


def kotlin(samples: list[Sample], directory: Path) -> list[Command]:
    classpath = jvm_classpath()
    sources = [write_in_package(sample, directory, "Main.kt") for sample in samples]
    compiler = [*JAVA, "-cp", kotlin_compiler(), "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler"]
    options = ["-no-stdlib", "-no-reflect", "-jvm-target", "17", "-cp", classpath]
    run_tool(*compiler, *options, "-d", directory, *sources)
    return [[*JAVA, "-cp", f"{directory}:{classpath}", f"{s.identifier}.MainKt"] for s in samples]


def java(samples: list[Sample], directory: Path) -> list[Command]:
    """The last top-level class that starts before ``main`` is the main class."""
    classpath = jvm_classpath()
    sources = []
    for sample in samples:
        classes = re.findall(r"(?m)^(?:\w+ )*class (\w+)", sample.code.partition("void main(")[0])
        sources.append(write_in_package(sample, directory, f"{['Main', *classes][-1]}.java"))
    run_tool(
        "javac", "-encoding", "UTF-8", "-proc:none", "-cp", classpath, "-d", directory, *sources
    )
    return [
        [*JAVA, "-cp", f"{directory}:{classpath}", f"{s.parent.name}.{s.stem}"] for s in sources
    ]


def go(samples: list[Sample], directory: Path) -> list[Command]:
    """The samples are packages of one program, because each executable embeds the library."""
    package = ROOT / "bindings/go"
    require("go", package / ".build")
    for sample in samples:
        code = padded(sample).replace("package main", f"package {sample.identifier}")
        write(directory / sample.identifier / "main.go", code + "func Run() { main() }\n")
    imports = "".join(f'import "samples/{s.identifier}"\n' for s in samples)
    runs = "".join(f'"{s.identifier}": {s.identifier}.Run,' for s in samples)
    main = f"func main() {{ map[string]func(){{{runs}}}[os.Args[1]]() }}"
    write(directory / "main.go", f'package main\nimport "os"\n{imports}{main}')
    write(directory / "go.mod", f"module samples\nreplace leasehold => {package}\n")
    shutil.copy(package / "go.sum", directory)
    run_tool("env", "CGO_ENABLED=0", "go", "build", "-C", directory, "-mod=mod", "-o", "samples")
    return [[directory / "samples", sample.identifier] for sample in samples]


def swift(samples: list[Sample], directory: Path) -> list[Command]:
    """Each sample's top-level code becomes a function, so it cannot declare an extension."""
    require("swift", ROOT / "bindings/swift/.build/debug/Modules")
    imports = re.compile(r"(?m)^import .*")
    sources = []
    for sample in samples:
        header = "".join(f"{line}; " for line in imports.findall(sample.code))
        header += f"@MainActor func {sample.identifier}() async throws {{"
        body = imports.sub("", padded(sample))
        sources.append(write(directory / f"{sample.identifier}.swift", f"{header}{body}}}\n"))
    cases = "".join(f'case "{s.identifier}": try await {s.identifier}()\n' for s in samples)
    main = f"switch CommandLine.arguments[1] {{\n{cases}default: fatalError()\n}}\n"
    sources.append(write(directory / "main.swift", main))
    run_tool("bindings/swift/scripts/swift", "program", directory / "samples", *sources)
    return [[directory / "samples", sample.identifier] for sample in samples]


def cargo_build(source: Path, program: Path) -> None:
    """Builds ``source`` as the workspace's example `doc-samples`, and copies it to ``program``."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    # The selection is that of `make build`, so no dependency is compiled again.
    build = "cargo build --workspace --features etcd,doc-samples --example doc-samples"
    run_tool("env", f"LEASEHOLD_SAMPLES={source}", *build.split())
    shutil.copy(target / "debug/examples/doc-samples", program)


def rust(samples: list[Sample], directory: Path) -> list[Command]:
    run = "pub fn run_sample() -> impl std::process::Termination { main() }"
    for sample in samples:
        write(directory / f"{sample.identifier}.rs", padded(sample) + run)
    modules = "".join(f"mod {s.identifier};\n" for s in samples)
    arms = "".join(f'"{s.identifier}" => {s.identifier}::run_sample().report(),\n' for s in samples)
    main = f"""use std::process::Termination; {modules}
        fn main() -> std::process::ExitCode {{
            match std::env::args().nth(1).unwrap().as_str() {{ {arms} _ => unreachable!() }}
        }}"""
    program = directory / "samples"
    cargo_build(write(directory / "main.rs", main), program)
    return [[program, sample.identifier] for sample in samples]


#: Each function builds its samples in a directory, and returns one command for each.
BUILDERS: dict[str, Callable[[list[Sample], Path], list[Command]]] = {
    builder.__name__: builder for builder in (python, js, kotlin, java, go, swift, rust)
}
