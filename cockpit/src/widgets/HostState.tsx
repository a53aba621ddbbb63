import type { Host } from "../api/types.ts";
import { useNow } from "../clock.ts";
import { State } from "./State.tsx";

/** Counts down between two polls. Only the daemon declares the leases expired. */
function Countdown({ until }: { until: number }) {
  const now = useNow(1000);
  const left = Math.round((until - now) / 1000);
  return <div role="timer">{left > 0 ? `Leases expire in ${left} s` : "Leases are about to expire"}</div>;
}

export function HostState({ host, observed }: { host: Host; observed: number }) {
  return (
    <>
      <State state={host.state || "unknown"} /> {!host.daemon && <State state="unreachable" />}{" "}
      {host.daemon?.drained && <State state="drained" />}
      {host.state === "fail" && host.free_in !== undefined && <Countdown until={observed + 1000 * host.free_in} />}
    </>
  );
}
