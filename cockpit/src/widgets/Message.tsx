import { Button } from "@patternfly/react-core";
import { createContext, useContext, useState } from "react";
import { withoutFlags, withUserNames } from "../wording.ts";

/** The labels of the open dialog's fields, by the names of the CLI's options. */
export const OptionLabels = createContext<ReadonlyMap<string, string>>(new Map());

/** A message of the daemon. Its advice for the command line is shown only on request. */
export function Message({ text = "" }: { text?: string }) {
  const [complete, setComplete] = useState(false);
  const plain = withoutFlags(withUserNames(text), useContext(OptionLabels));
  return (
    <span className="message">
      {complete ? text : plain.text}{" "}
      {plain.shortened && (
        <Button variant="link" isInline aria-expanded={complete} onClick={() => setComplete(!complete)}>
          {complete ? "Less" : "More"}
        </Button>
      )}
    </span>
  );
}
