import type { LastBackup } from "../api/backups";
import { Age } from "./Age";
import { State } from "./State";

export function BackupAge({ time, state }: LastBackup) {
  return (
    <>
      {time && <Age time={time} />} {state === "none" ? <span className="subtle">none</span> : state && <State state={state} />}
    </>
  );
}
