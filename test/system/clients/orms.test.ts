// @tiers ci release
// @runtimes node
// @needs postgres python

/** Runs the ORM recipes of docs/guides/postgresql.md with the real tools. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  appendFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { type TestContext, test } from "node:test";
import { withServers } from "../../relay/setup.ts";
import { PROGLOG } from "../../support/child-process/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { recipe } from "../../support/recipe.ts";
import { fromTier } from "../../support/tier.ts";
import { installNpmProject } from "./kafka/install.ts";
import { installPython } from "./support/python-packages.ts";

const FIXTURE = "test/system/clients/orms";
const PACKAGES = resolve("dist/clients/python-orms");
const setUpServers = withServers();
const guide = (name: string) => recipe("guides/postgresql", name);

async function setUp(t: TestContext) {
  const { postgres, topic, sql, start, values } = await setUpServers(t);
  await sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public");
  const cwd = makeDirectory();
  t.after(() => removeDirectory(cwd));
  const write = (name: string, text: string) => {
    mkdirSync(dirname(join(cwd, name)), { recursive: true });
    writeFileSync(join(cwd, name), text, { mode: 0o755 });
  };
  write("bin/proglog", `#!/bin/sh\nexec "${PROGLOG.join('" "')}" "$@"\n`);
  write("bin/python", '#!/bin/sh\nexec python3 "$@"\n');
  write("bin/alembic", '#!/bin/sh\nexec python3 -m alembic "$@"\n');
  const env = {
    ...process.env,
    PATH: `${cwd}/bin:${process.env["PATH"]}`,
    PYTHONPATH: PACKAGES,
    PYTHONDONTWRITEBYTECODE: "",
  };
  return {
    ...{ postgres, topic, cwd, write },
    sh: (script: string) =>
      execFileSync("sh", ["-ec", script], { cwd, env, encoding: "utf8", stdio: "pipe" }),
    edit: (name: string, pattern: RegExp, text: string) => {
      const before = readFileSync(join(cwd, name), "utf8");
      assert.match(before, pattern);
      write(name, before.replace(pattern, text));
    },
    async checkRelay(url = postgres.url(), flags: string[] = []) {
      const relay = start(flags, { DATABASE_URL: url });
      await eventually("the job", async () => (await values()).join(), { is: "mail" });
      assert.doesNotMatch((await relay.stop()).stderr, /Warning/);
    },
  };
}

test("Django creates the table, enqueues, and has nothing more to migrate", async (t) => {
  await installPython(PACKAGES, `${FIXTURE}/requirements.txt`);
  const { postgres, topic, cwd, write, sh, checkRelay } = await setUp(t);
  sh("python -m django startproject project .");
  appendFileSync(
    join(cwd, "project/settings.py"),
    `INSTALLED_APPS, ROOT_URLCONF, MIDDLEWARE = ["shop"], None, []
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1", "PORT": ${postgres.port}}}\n`,
  );
  write("shop/__init__.py", "");
  write("shop/models.py", guide("django"));
  sh(guide("django-migrate"));
  appendFileSync(join(cwd, "shop/migrations/0001_initial.py"), guide("django-migration"));
  sh(`cd bin; python ${cwd}/manage.py migrate`);
  assert.match(sh("python manage.py makemigrations --check"), /No changes detected/);
  write(
    "enqueue.py",
    `from django.db import transaction
from shop.models import Outbox
with transaction.atomic():
    Outbox.objects.create(topic="${topic}", value="mail")`,
  );
  sh("python manage.py shell < enqueue.py");
  sh("python manage.py migrate shop zero; python manage.py migrate");
  await checkRelay();
});

test(
  "Alembic creates the table, and has nothing more to migrate",
  fromTier("release"),
  async (t) => {
    await installPython(PACKAGES, `${FIXTURE}/requirements.txt`);
    const { postgres, topic, cwd, write, edit, sh, checkRelay } = await setUp(t);
    const url = postgres.url().replace("postgres:", "postgresql+psycopg:");
    sh("alembic init migrations");
    edit("alembic.ini", /^sqlalchemy.url = .*/m, `sqlalchemy.url = ${url}`);
    edit(
      "migrations/env.py",
      /^target_metadata = None/m,
      "import sqlalchemy\ntarget_metadata = sqlalchemy.MetaData()",
    );
    sh(guide("alembic-migrate"));
    const revision = readdirSync(join(cwd, "migrations/versions")).find((name) =>
      name.endsWith(".py"),
    );
    appendFileSync(join(cwd, `migrations/versions/${revision}`), guide("alembic-migration"));
    sh("cd bin; alembic -c ../alembic.ini upgrade head");
    assert.throws(() => sh("alembic check"), /proglog_outbox/);
    edit("migrations/env.py", /(?=connection=connection)/, guide("alembic-env"));
    assert.match(sh("alembic check"), /No new upgrade operations/);
    write(
      "enqueue.py",
      `${guide("alembic")}
from sqlalchemy import create_engine, orm
with orm.Session(create_engine("${url}")) as session, session.begin():
    session.execute(outbox.insert().values(topic="${topic}", value="mail"))`,
    );
    sh("python enqueue.py");
    await checkRelay(url);
  },
);

test(
  "Drizzle creates the table, and has nothing more to migrate or push",
  fromTier("release"),
  async (t) => {
    const installed = await installNpmProject("orms", FIXTURE);
    const { postgres, topic, cwd, write, sh, checkRelay } = await setUp(t);
    symlinkSync(join(installed, "node_modules"), join(cwd, "node_modules"));
    write("package.json", '{"type": "module"}');
    write(
      "drizzle.config.ts",
      `export default { dialect: "postgresql", schema: "schema.ts", dbCredentials: { url: "${postgres.url()}" } };`,
    );
    write(
      "schema.ts",
      `import { integer, pgTable } from "drizzle-orm/pg-core";
export const orders = pgTable("orders", { id: integer() });`,
    );
    write("outbox.ts", guide("drizzle"));
    sh(`npx drizzle-kit generate\n${guide("drizzle-migrate")}npx drizzle-kit migrate`);
    assert.match(sh("npx drizzle-kit generate"), /No schema changes/);
    assert.match(sh("npx drizzle-kit push 2>&1"), /No changes detected/);
    write(
      "enqueue.ts",
      `import { drizzle } from "drizzle-orm/node-postgres";
import { outbox } from "./outbox.ts";
const db = drizzle("${postgres.url()}");
await db.transaction((tx) => tx.insert(outbox).values({ topic: "${topic}", value: "mail" }));
await db.$client.end();`,
    );
    sh("npx tsx enqueue.ts");
    await checkRelay(postgres.url(), ["--table", "proglog.outbox"]);
  },
);
