import { Alert } from "@patternfly/react-core";
import { Message } from "./Message.tsx";

/** Renders nothing without a text. */
export function Warning({ text }: { text?: string | false }) {
  return text && <Alert variant="warning" isInline isPlain component="p" title={<Message text={text} />} />;
}
