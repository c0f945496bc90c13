import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import { healthOf, lagParts, type Progress } from "./group-state.ts";
import { placeOf } from "./hooks.ts";
import { Badge } from "./parts.tsx";

export const LAG_COLUMNS = lagParts({}).map(([title]) => title);

export function LagCells({ progress }: { readonly progress: Progress }) {
  return (
    <>
      {lagParts(progress).map(([title, text]) => (
        <td key={title} class="more">
          {text}
        </td>
      ))}
    </>
  );
}

/** The name of a group, with its state if that needs attention. */
export function GroupCell({ group }: { readonly group: Group }) {
  const health = healthOf(group);
  return (
    <th scope="row">
      <a href={placeOf("topics", group.topic, "groups", group.name)}>{group.name}</a>{" "}
      {(health?.tone === "bad" || health?.tone === "caution") && <Badge status={health} />}
    </th>
  );
}
