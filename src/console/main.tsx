import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { parsePartitionName } from "../base/partitions.ts";
import { Action, CallerKind } from "../gen/proglog/v1/access_service_pb.ts";
import { SecretDialog } from "./access-dialogs.tsx";
import { AccessPage } from "./access-page.tsx";
import { ClusterPage } from "./cluster-page.tsx";
import { ShownTopic } from "./decoding.ts";
import { GroupPage } from "./group-page.tsx";
import { GroupsPage } from "./groups-page.tsx";
import { placeOf } from "./hooks.ts";
import { Icon } from "./icons.tsx";
import { JobPage } from "./job-page.tsx";
import { KafkaGroupPage } from "./kafka-group-page.tsx";
import { Failure, Form } from "./parts.tsx";
import { currentPlace } from "./place.ts";
import { enter, leave, may, messageOf, refusal, visitor } from "./session.ts";
import { visible } from "./text.ts";
import { TopicPage } from "./topic-page.tsx";
import { TopicsPage } from "./topics-page.tsx";

const RETRY_MS = 2_000;

function App() {
  const { parts, query } = currentPlace();
  const [error, setError] = useState<string>();
  const known = visitor.value;
  useEffect(() => {
    if (known !== undefined || refusal.value !== undefined) return;
    let timer: ReturnType<typeof setTimeout>;
    const begin = () => {
      enter().then(
        () => setError(undefined),
        (thrown) => {
          setError(messageOf(thrown));
          timer = setTimeout(begin, RETRY_MS);
        },
      );
    };
    begin();
    return () => clearTimeout(timer);
  }, [known]);
  const [section = "", topic, , group] = parts;
  const names = section === "topics" ? [group, topic] : [];
  const title = [...names, "proglog"].filter((name) => name !== undefined).join(" · ");
  useEffect(() => {
    document.title = title;
  }, [title]);
  return (
    <>
      <Sidebar section={section} />
      <main>
        <Failure text={error} />
        {refusal.value !== undefined ? (
          <Login why={refusal.value} />
        ) : (
          known !== undefined && (
            <ShownTopic.Provider value={topic ?? ""}>
              <Page parts={parts} query={query} />
            </ShownTopic.Provider>
          )
        )}
        <SecretDialog />
      </main>
    </>
  );
}

function Page({ parts, query }: { readonly parts: readonly string[]; readonly query: string }) {
  const [section, name, part = "records", group, groupPart = "overview"] = parts;
  if (section === "groups") return <GroupsPage />;
  if (section === "cluster") return <ClusterPage />;
  if (section === "access") return <AccessPage part={name ?? "tokens"} />;
  if (name === undefined) return <TopicsPage />;
  const named = parsePartitionName(name);
  if (named !== undefined) {
    // Errors and log messages name a partition in this way.
    const fields = new URLSearchParams(query);
    fields.set("partition", `${named.partition}`);
    location.replace(`${placeOf("topics", named.topic, ...parts.slice(2))}?${fields}`);
    return null;
  }
  if (part === "groups" && group !== undefined) {
    return <GroupPage key={`${name}/${group}`} topic={name} group={group} part={groupPart} />;
  }
  if (part === "job") return <JobPage key={name} topic={name} query={query} />;
  if (part === "kafka-groups" && group !== undefined) {
    return <KafkaGroupPage key={`${name}/${group}`} topic={name} group={group} />;
  }
  return <TopicPage key={name} topic={name} part={part} query={query} />;
}

function Sidebar({ section }: { readonly section: string }) {
  const known = refusal.value === undefined ? visitor.value : undefined;
  const chosen =
    section === "groups" || section === "cluster" || section === "access" ? section : "topics";
  const link = (name: typeof chosen, title: string, place: string) => (
    <a href={place} {...(name === chosen && { "aria-current": "page" as const })}>
      <Icon name={name} />
      {title}
    </a>
  );
  const signIn = () => {
    refusal.value = "Enter a token to use its permissions.";
  };
  return (
    <header class="side">
      <a class="name" href={placeOf()}>
        <Icon name="logo" />
        proglog
      </a>
      {known !== undefined && (
        <nav aria-label="Pages">
          {link("topics", "Topics", placeOf())}
          {link("groups", "Groups", placeOf("groups"))}
          {may(Action.MONITOR) && link("cluster", "Cluster", placeOf("cluster"))}
          {may(Action.ADMIN) && link("access", "Access", placeOf("access"))}
        </nav>
      )}
      {known !== undefined && !known.unguarded && (
        <div class="visitor">
          {visible(known.name)}
          {known.kind === CallerKind.ANONYMOUS ? (
            <button type="button" class="quiet" onClick={signIn}>
              Sign in
            </button>
          ) : (
            // A page cannot make the browser forget its certificate.
            known.kind !== CallerKind.CERTIFICATE && (
              <button type="button" class="quiet" onClick={leave}>
                Sign out
              </button>
            )
          )}
        </div>
      )}
    </header>
  );
}

function Login({ why }: { readonly why: string }) {
  return (
    <section class="card login">
      <h1>Sign in</h1>
      <p>{why}</p>
      <Form action="Sign in" onSend={(fields) => enter(`${fields.get("token")}`)}>
        <label>
          Access token
          <input name="token" type="password" autocomplete="off" required />
        </label>
      </Form>
      {Boolean(visitor.value?.grants.length) && visitor.value?.kind === CallerKind.ANONYMOUS && (
        <p>
          <button type="button" onClick={leave}>
            Continue without a token
          </button>
        </p>
      )}
      <p class="soft">
        To sign in as an administrator, paste the file <code class="unbroken">admin-token</code>{" "}
        from the server's data directory.
      </p>
      <p class="soft">
        An administrator can create a token with fewer permissions, for example with{" "}
        <code>
          proglog token create NAME --may read <span class="unbroken">--topic 'orders*'</span>
        </code>
        . The console keeps your token until you close this tab.
      </p>
    </section>
  );
}

const place = document.getElementById("app");
if (place !== null) render(<App />, place);
