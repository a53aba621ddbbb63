import { Modal, ModalBody, ModalHeader } from "@patternfly/react-core";
import { useState } from "react";
import { reader, type Action, type AnyAction } from "./action.ts";
import { Arguments } from "./Arguments.tsx";
import { Confirm } from "./Confirm.tsx";
import { Direct } from "./Direct.tsx";
import { Rolling, type Turns } from "./Rolling.tsx";
import type { Submission } from "./submission.ts";
import { Watch } from "./Watch.tsx";

interface Props<Kind> {
  action: Kind;
  close: () => void;
}

/** The three steps of an action: enter its arguments, confirm its plan, and watch the commands. */
function Steps({ action, close }: Props<Action>) {
  const { fields = [], destination } = action;
  const [form, setForm] = useState({ entered: {}, editing: fields.length > 0 });
  const [submitted, setSubmitted] = useState<Submission[]>();
  const [turns, setTurns] = useState<Turns>();
  const value = reader(fields, form.entered);
  function finish() {
    if (destination) location.hash = destination(value);
    close();
  }
  if (turns) return <Rolling turns={turns} close={close} />;
  if (submitted) return <Watch submitted={submitted} close={close} finish={finish} />;
  if (form.editing) {
    return (
      <Arguments action={action} close={close} initial={form.entered} next={(entered) => setForm({ entered, editing: false })} />
    );
  }
  return (
    <Confirm
      action={action}
      close={close}
      value={value}
      back={() => setForm({ ...form, editing: true })}
      next={setSubmitted}
      roll={setTurns}
    />
  );
}

export function ActionDialog({ action, close }: Props<AnyAction>) {
  return (
    <Modal isOpen variant="medium" position="top" aria-labelledby="action-title" onClose={close}>
      <ModalHeader labelId="action-title" title={action.title} description={action.explanation} />
      <ModalBody>
        {"send" in action ? <Direct action={action} close={close} /> : <Steps action={action} close={close} />}
      </ModalBody>
    </Modal>
  );
}
