import type { Schemas } from "../api/types.ts";
import { State } from "./State.tsx";

const modes = new Map([
  ["ex", "exclusive"],
  ["sh", "shared"],
  ["off", "active without a lock"],
]);

/** The hosts that hold a volume. An empty list means that none does only if the holders are known. */
export function Holders({ holders, known }: { holders: Schemas["Holder"][]; known: string }) {
  return (
    <>
      {holders.map((holder) => (
        <div key={`${holder.host_id} ${holder.host}`}>
          {holder.host} <span className="subtle">{modes.get(holder.mode) ?? holder.mode}</span>{" "}
          {holder.state !== "live" && <State state={holder.state} />}
        </div>
      ))}
      {known === "unknown" ? <State state="unknown" /> : holders.length === 0 && <span className="subtle">no host</span>}
    </>
  );
}
