import { Alert, Flex, Form } from "@patternfly/react-core";
import type { ReactNode } from "react";
import { ApiError } from "../api/client.ts";
import { Message } from "../widgets/Message.tsx";

export function Refusal({ title, error }: { title: string; error: Error }) {
  return (
    <Alert variant="danger" role="alert" isInline component="h2" title={title}>
      <Message text={error.message} remedies={error instanceof ApiError ? error.remedies : undefined} />
    </Alert>
  );
}

/** One step of a dialog. */
export function Step({ submit, buttons, children }: { submit: () => void; buttons: ReactNode; children: ReactNode }) {
  return (
    <Form
      isHorizontal
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        submit();
      }}
    >
      {children}
      <Flex gap={{ default: "gapMd" }}>{buttons}</Flex>
    </Form>
  );
}
