import { Alert, Bullseye, Spinner } from "@patternfly/react-core";
import type { UseQueryResult } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Message } from "./Message.tsx";

interface Props<T> {
  query: UseQueryResult<T>;
  what: string;
  children: (data: T) => ReactNode;
}

/** Renders the result of a query. After an error, older data is hidden, because it may no longer be true. */
export function Loaded<T>({ query, what, children }: Props<T>) {
  if (query.isError) {
    return (
      <Alert variant="danger" isInline title={`Cannot load ${what}`}>
        <Message text={query.error.message} />
      </Alert>
    );
  }
  if (query.isPending) {
    return (
      <Bullseye>
        <Spinner size="lg" aria-label={`Loading ${what}`} />
      </Bullseye>
    );
  }
  return children(query.data);
}

/** Returns the data of a query unless its last request failed. */
export const current = <T,>(query: UseQueryResult<T>) => (query.isError ? undefined : query.data);
