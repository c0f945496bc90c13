// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { lacksHardLinks, pathFault } from "../../src/platform/platform-errors.ts";
import {
  cmdCommand,
  findPosixVariable,
  findProgram,
  findUnsafeVariable,
  lacksProgram,
} from "../../src/platform/windows-shell.ts";

// Goal: the rules for Windows, on any system. test/system/runtime/smoke.test.ts runs them there.

test("a Windows path is a mistake only outside Windows", () => {
  for (const path of ["C:\\pl\\data", ".\\data", "C:/pl/data", "\\\\host\\c$\\data"]) {
    assert.equal(pathFault(path, "win32"), undefined);
    assert.match(pathFault(path, "linux") ?? "", /is a Windows path/);
    assert.match(pathFault(path, "darwin") ?? "", /is a Windows path/);
  }
  assert.match(pathFault("%APPDATA%\\data", "win32") ?? "", /contains a variable/);
});

test("EISDIR means that a disk has no hard links only on Windows", () => {
  const error = (code: string) => Object.assign(new Error(code), { code });
  assert.equal(lacksHardLinks(error("EISDIR"), "win32"), true);
  assert.equal(lacksHardLinks(error("EISDIR"), "linux"), false);
  assert.equal(lacksHardLinks(error("EPERM"), "linux"), true);
  assert.equal(lacksHardLinks(error("EIO"), "win32"), false);
});

const FILES = ["work.cmd", "C:\\a b\\work.exe", "C:\\a b\\node.exe", "C:\\npm\\proglog"].concat(
  "C:\\npm\\proglog.cmd",
);

const find = (name: string) =>
  findProgram(name, { PATH: '"C:\\a b";C:\\npm', PATHEXT: ".exe;.cmd" }, (path) =>
    FILES.includes(path),
  );

test("a program is found in the working directory and then on the PATH, with an extension", () => {
  assert.equal(find("work"), "work.cmd");
  assert.equal(find("node.exe"), "C:\\a b\\node.exe");
  // npm also writes a script without an extension, for POSIX shells.
  assert.equal(find("proglog"), "C:\\npm\\proglog.cmd");
  assert.equal(find("C:/npm/proglog"), "C:\\npm\\proglog.cmd");
  assert.equal(find(".\\node"), undefined);
});

test("a command lacks its program only if that is certain", () => {
  for (const command of ["cat", " @python work.py", '"C:\\a b\\no.exe" 1', "./work"]) {
    assert.equal(lacksProgram(command, find), true, command);
  }
  const others = [
    "work 1",
    '"C:\\a b\\node" -v',
    "EXIT 1",
    "echo.",
    "d: && x",
    "%TOOL% 1",
    "2>nul x",
  ];
  for (const command of others) assert.equal(lacksProgram(command, find), false, command);
});

test("a variable is unsafe if the command expands it, and cmd.exe would interpret its value", () => {
  for (const value of ["a&b", "a|b", "a>b", "a<b", '"', "^", "%A%", "!A!", "a)", "a\nb"]) {
    for (const command of ["echo %KEY%", 'work "%key%"', "echo %KEY:~1%"]) {
      assert.equal(findUnsafeVariable(command, { KEY: value }), "KEY", `${command} ${value}`);
    }
    assert.equal(findUnsafeVariable("work KEY %KEY_2%", { KEY: value }), undefined);
  }
  assert.equal(findUnsafeVariable("echo %KEY%", { KEY: "tenant 7/é@a.b:1" }), undefined);
});

test("a variable in the syntax of POSIX is found, unless the command starts such a shell", () => {
  assert.equal(findPosixVariable('echo "$A_KEY is $(cat)"', "A_"), "A_KEY");
  assert.equal(findPosixVariable(`work.sh $\{A_JOB}`, "A_"), "A_JOB");
  const others = ['bash -c "echo $A_KEY"', "C:\\bin\\sh.exe -c $A_KEY", "pwsh -c $env:A_KEY"];
  for (const command of others) assert.equal(findPosixVariable(command, "A_"), undefined, command);
});

test("the words of a command line keep their quotes and backslashes", () => {
  assert.equal(
    cmdCommand(["C:\\a b\\p.cmd", "", "a&b", 'x\\"y', "C:\\dir\\"]),
    '"C:\\a b\\p.cmd" "" "a&b" "x\\\\""y" "C:\\dir\\\\"',
  );
});
