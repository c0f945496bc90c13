import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { openStore } from "../../../src/archive/stores/target.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { makeAuthority, makeCertificate, validFor } from "../../../src/cli/commands/cert.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { FakeBucket } from "../../support/fake-bucket.ts";
import { text } from "../../support/suites/archive-store-suite.ts";

const SECRET = "hidden/secret+key";
const LATER = "2036-01-01T00:00:00Z";

describe("credentials for buckets", () => {
  let bucket: FakeBucket;
  let dir: string;
  before(async () => {
    bucket = await FakeBucket.start();
    dir = await mkdtemp(join(tmpdir(), "proglog-aws-"));
  });
  after(async () => {
    await bucket.stop();
    await rm(dir, { recursive: true });
  });

  /** @returns access key id, region and session token of a request */
  async function used(variables: Readonly<Record<string, string>>): Promise<string> {
    setAwsVariables({ AWS_ENDPOINT_URL_S3: bucket.address, ...variables });
    const store = await openStore("s3://backups/x");
    let seen = "";
    bucket.faults.push(({ headers }, _, serve) => {
      const [, id, region] =
        /Credential=([^/]+)\/\d+\/([^/]+)/.exec(`${headers.authorization}`) ?? [];
      seen = `${id} ${region} ${headers["x-amz-security-token"]}`;
      return serve();
    });
    await store.putIfAbsent("a", text("x"));
    await store.close();
    return seen;
  }

  async function file(name: string, content: string): Promise<string> {
    await writeFile(join(dir, name), content);
    return join(dir, name);
  }

  /** Answers each request with `body`, as the services do that give credentials. */
  async function serving(body: string, run: (address: string) => Promise<void>): Promise<void> {
    const server = createServer((request, response) => {
      request.resume().on("end", () => response.end(body));
    });
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    try {
      await run(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    } finally {
      server.closeAllConnections();
      server.close();
    }
  }

  test("come from variables", async () => {
    const keys = { AWS_ACCESS_KEY_ID: "ID1", AWS_SECRET_ACCESS_KEY: SECRET };
    assert.equal(await used(keys), "ID1 us-east-1 undefined");
    assert.equal(await used({ ...keys, AWS_DEFAULT_REGION: "eu-1" }), "ID1 eu-1 undefined");
    const all = { ...keys, AWS_DEFAULT_REGION: "eu-1", AWS_REGION: "eu-2", AWS_SESSION_TOKEN: "T" };
    assert.equal(await used(all), "ID1 eu-2 T");
  });

  test("come from the files in ~/.aws, with the region and the address of the service", async () => {
    const credentials = `[default]\naws_access_key_id = ID2\naws_secret_access_key = ${SECRET}\n[other]\naws_access_key_id = ID3\naws_secret_access_key = ${SECRET}\naws_session_token = T3\n`;
    const config = `[default]\nregion = eu-3\n[profile other]\nregion = eu-4\nendpoint_url = ${bucket.address}\n`;
    const files = {
      AWS_SHARED_CREDENTIALS_FILE: await file("credentials", credentials),
      AWS_CONFIG_FILE: await file("config", config),
    };
    assert.equal(await used(files), "ID2 eu-3 undefined");
    const other = { ...files, AWS_PROFILE: "other", AWS_ENDPOINT_URL: "", AWS_ENDPOINT_URL_S3: "" };
    assert.equal(await used(other), "ID3 eu-4 T3");
  });

  test("come from the program that a profile names", async () => {
    const given = { Version: 1, AccessKeyId: "ID4", SecretAccessKey: SECRET, SessionToken: "T4" };
    const program = await file("program.cjs", `console.log('${JSON.stringify(given)}')`);
    const config = `[default]\ncredential_process = "${process.execPath}" "${program}"\n`;
    assert.equal(
      await used({ AWS_CONFIG_FILE: await file("process", config) }),
      "ID4 us-east-1 T4",
    );
  });

  test("come from the service of a container", async () => {
    const given = { AccessKeyId: "ID5", SecretAccessKey: SECRET, Token: "T5", Expiration: LATER };
    await serving(JSON.stringify(given), async (address) => {
      const variables = { AWS_CONTAINER_CREDENTIALS_FULL_URI: `${address}/role` };
      assert.equal(await used(variables), "ID5 us-east-1 T5");
    });
  });

  test("come from the token of a web identity, as in Kubernetes", async () => {
    const given = `<Credentials><AccessKeyId>ID6</AccessKeyId><SecretAccessKey>${SECRET}</SecretAccessKey><SessionToken>T6</SessionToken><Expiration>${LATER}</Expiration></Credentials>`;
    const name = "AssumeRoleWithWebIdentity";
    const answer = `<${name}Response><${name}Result>${given}</${name}Result></${name}Response>`;
    await serving(answer, async (address) => {
      const variables = {
        AWS_ENDPOINT_URL_STS: address,
        AWS_WEB_IDENTITY_TOKEN_FILE: await file("token", "jwt"),
        AWS_ROLE_ARN: "arn:aws:iam::123456789012:role/proglog",
      };
      assert.equal(await used(variables), "ID6 us-east-1 T6");
    });
  });

  test("that are missing or fail are named, without what a program has printed", async () => {
    const refusal = async (variables: Readonly<Record<string, string>>, message: RegExp) => {
      const count = bucket.requests.length;
      await assert.rejects(used(variables), (error: Error) => {
        assert.ok(hasReason(error, "ARCHIVE_REFUSED"), `${error}`);
        assert.match(error.message, message);
        assert.doesNotMatch(`${error.stack}${error.cause}`, /hidden/);
        return true;
      });
      bucket.faults.length = 0;
      assert.equal(bucket.requests.length, count);
    };
    await refusal(
      {},
      /no valid credentials were found \(\w+\)\. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY/,
    );
    await refusal(
      { AWS_PROFILE: "nobody" },
      /no valid credentials were found in the profile "nobody"/,
    );
    const config = `[default]\ncredential_process = "${process.execPath}" --hidden-flag\n`;
    await refusal({ AWS_CONFIG_FILE: await file("failing", config) }, /no valid credentials/);
  });
});

test("a certificate is trusted by AWS_CA_BUNDLE", async () => {
  const validity = validFor(Date.now(), 3_600_000);
  const authority = await makeAuthority("Test", validity);
  const tls = await makeCertificate("bucket", ["127.0.0.1"], authority, validity);
  const bucket = await FakeBucket.start(tls);
  const dir = await mkdtemp(join(tmpdir(), "proglog-aws-"));
  try {
    const variables = {
      AWS_ENDPOINT_URL_S3: bucket.address,
      AWS_ACCESS_KEY_ID: "ID",
      AWS_SECRET_ACCESS_KEY: SECRET,
    };
    setAwsVariables(variables);
    const distrusting = await openStore("s3://backups");
    await assert.rejects(distrusting.putIfAbsent("a", text("x")), (error: Error) => {
      assert.ok(hasReason(error, "ARCHIVE_REFUSED"), `${error}`);
      assert.match(error.message, /certificate of 127\.0\.0\.1:\d+ is not trusted .*AWS_CA_BUNDLE/);
      return true;
    });
    const bundle = join(dir, "ca.pem");
    await writeFile(bundle, authority.cert);
    setAwsVariables({ ...variables, AWS_CA_BUNDLE: bundle });
    const store = await openStore("s3://backups");
    // Large bodies go another way in the library.
    const body = new Uint8Array(5_000_000);
    await store.putIfAbsent("a", body);
    assert.equal((await store.get("a"))?.length, body.length);
    setAwsVariables({ ...variables, AWS_CA_BUNDLE: join(dir, "none.pem") });
    await assert.rejects(openStore("s3://backups"), /Cannot read .*none\.pem \(from AWS_CA_BUNDLE/);
  } finally {
    setAwsVariables({});
    await bucket.stop();
    await rm(dir, { recursive: true });
  }
});
