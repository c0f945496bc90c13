import { useState } from "preact/hooks";
import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import { isPaused, mayDiffer } from "./group-state.ts";
import { Confirmation } from "./parts.tsx";
import { groups } from "./session.ts";

const EFFECTS = {
  Pause:
    "The group delivers no jobs until it is resumed. Running jobs finish, and producers can still append. Retention continues to apply.",
  Resume: "The group delivers its jobs again, including those that were appended during the pause.",
};
type Verb = keyof typeof EFFECTS;

export function PauseButtons(props: { readonly found: Group; readonly onChange: () => void }) {
  const { found, onChange } = props;
  const [asked, setAsked] = useState<Verb>();
  // A change that has reached only some partitions must be repeatable.
  const verbs: Verb[] = mayDiffer(found)
    ? ["Pause", "Resume"]
    : [isPaused(found) ? "Resume" : "Pause"];
  const send = async () => {
    await groups
      .updateGroup({
        topic: found.topic,
        group: found.name,
        settings: asked === "Pause" ? { paused: true } : {},
        updateMask: { paths: ["paused"] },
      })
      .finally(onChange);
  };
  return (
    <>
      {verbs.map((verb) => (
        <button key={verb} type="button" onClick={() => setAsked(verb)}>
          {verb}…
        </button>
      ))}
      {asked && (
        <Confirmation
          title={`${asked} ${found.name}?`}
          action={asked}
          onConfirm={send}
          onClose={() => setAsked(undefined)}
        >
          <p>{EFFECTS[asked]}</p>
        </Confirmation>
      )}
    </>
  );
}
