// @tiers release
// @runtimes node
// @needs python
// @schedule real-timers

/** Runs the recipes of docs/guides/python-hosts.md in the real hosts. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { type TestContext, test } from "node:test";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { blocksOf, startServer } from "./support/python-guide.ts";
import { installCheckers, installPython, libraryEnvironment } from "./support/python-packages.ts";
import { runBuildStep } from "./support/test-client.ts";

const GUIDE = readFileSync("docs/guides/python-hosts.md", "utf8");
const HOSTS = resolve("dist/clients/python-hosts");
const options = { timeout: 600_000 };

/** What a project has besides the recipes. Like there, the first line names the file. */
const PROJECT = [
  "# shop/__init__.py\n",
  `# shop/settings.py
SECRET_KEY, ALLOWED_HOSTS, INSTALLED_APPS, ROOT_URLCONF = "test", ["*"], ["shop"], "shop.urls"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}`,
  `# shop/urls.py
from django.urls import path
from .views import order
urlpatterns = [path("orders/<int:id>", order)]`,
  `# shop/wsgi.py
from django.core.wsgi import get_wsgi_application
from .queues import log
# With --preload, the client has been used before the fork.
log.create_queue("orders", "mailer")
application = get_wsgi_application()`,
  `# shop/celery.py
from celery import Celery
from .tasks import order
app = Celery(broker="filesystem://")
app.conf.broker_transport_options = {"data_folder_in": "broker", "data_folder_out": "broker"}`,
];

async function setUp(t: TestContext) {
  const cwd = makeDirectory("python-hosts");
  t.after(() => removeDirectory(cwd));
  mkdirSync(join(cwd, "broker"));
  for (const source of [...PROJECT, ...blocksOf(GUIDE, "python")]) {
    const file = join(cwd, source.slice(2, source.indexOf("\n")));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, source);
  }
  await installPython(HOSTS, "clients/python/tests/requirements-hosts.txt");
  const env = {
    ...(await libraryEnvironment("clients/python/src", HOSTS, await installCheckers())),
    PROGLOG_SERVER: `http://${(await startServer(t)).address}`,
    DJANGO_SETTINGS_MODULE: "shop.settings",
  };

  function start(command: string) {
    const args = ["-m", ...command.split(" ")];
    const child = spawn("python3", args, { cwd, env: { ...process.env, ...env } });
    t.after(() => child.kill());
    const closed = once(child, "close");
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        output += chunk;
      });
    }
    const prints = (pattern: RegExp) =>
      eventually(`${command} to print ${pattern}`, () => pattern.test(output) || Error(output));
    return {
      prints,
      async post(id: number) {
        const url = /http:\/\/127\.0\.0\.1:\d+(?= )/;
        await prints(url);
        const response = await fetch(`${url.exec(output)?.[0]}/orders/${id}`, { method: "POST" });
        assert.equal(response.status, 202, output);
      },
      async stop() {
        child.kill();
        const [code] = await closed;
        // uvicorn raises the signal again after its shutdown.
        assert.ok(code === 0 || output.includes("Application shutdown complete"), output);
        assert.doesNotMatch(output, /Traceback|SIGKILL/);
      },
    };
  }
  return { start, place: { cwd, env } };
}

test("FastAPI appends and runs a job", options, async (t) => {
  const host = (await setUp(t)).start("uvicorn api:app --host 127.0.0.1 --port 0");
  await host.post(7);
  await host.prints(/mailed 7/);
  await host.stop();
});

test("a Django worker runs the jobs from gunicorn and Celery", options, async (t) => {
  const { start, place } = await setUp(t);
  const worker = start("django work");
  const commands = blocksOf(GUIDE, "sh").join("").trim().split("\n");
  assert.equal(commands.length, 4);
  for (const [id, command] of commands.entries()) {
    const isWeb = command.startsWith("gunicorn");
    const task = `from shop.celery import order; order.delay(${id})`;
    if (!isWeb) await runBuildStep(["python3", "-c", task], place);
    const host = start(isWeb ? `${command} --bind 127.0.0.1:0 --no-control-socket` : command);
    if (isWeb) await host.post(id);
    await worker.prints(new RegExp(`mailed ${id}`));
    await host.stop();
  }
  await worker.stop();
});
