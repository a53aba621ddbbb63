import { useNow } from "../clock.ts";
import { formatSpan, formatTime } from "../format.ts";

export function Uptime({ since }: { since: string }) {
  const seconds = (useNow(5000) - Date.parse(since)) / 1000;
  return (
    <time dateTime={since} title={`Since ${formatTime(since)}`}>
      {formatSpan(Math.max(seconds, 0))}
    </time>
  );
}
