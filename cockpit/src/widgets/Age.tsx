import { formatAge, formatTime } from "../format.ts";

export function Age({ time }: { time: string }) {
  return (
    <time dateTime={time} title={formatTime(time)}>
      {formatAge(time)}
    </time>
  );
}
