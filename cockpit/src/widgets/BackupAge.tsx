import type { LastBackup } from "../api/backups.ts";
import { Age } from "./Age.tsx";
import { State } from "./State.tsx";

export function BackupAge({ time, state }: LastBackup) {
  return (
    <>
      {time && <Age time={time} />} {state === "none" ? <span className="subtle">none</span> : state && <State state={state} />}
    </>
  );
}
