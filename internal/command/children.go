package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/journal"
)

// Submitter is the part of a Manager that Children use.
type Submitter interface {
	Submitted(ctx context.Context, key string) (api.Command, bool, error)
	Request(ctx context.Context, req api.CommandRequest, by string) (api.Command, error)
	AwaitEnd(ctx context.Context, id int64)
	View(ctx context.Context, id int64, fresh bool) (api.Command, error)
	Cancel(ctx context.Context, id int64, req api.CancelRequest, by string) (api.Command, error)
}

// Children runs sub-commands. Each has an idempotency key, so that a restarted daemon finds it again. The warnings of
// one that has ended become those of the caller's context.
type Children struct {
	Commands Submitter
	Cause    string
	// Subject, if set, names the object in warnings instead of the arguments. A warning that has this name stays as it is.
	Subject string
}

// Children returns the runner for the sub-commands of a command.
func (m *Manager) Children(parent Command) Children {
	cause := fmt.Sprintf("%s, %s %d", parent.Cause, parent.Kind, parent.ID)
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[parent.ID]; t != nil {
		t.causeOfChildren = cause
	}
	return Children{Commands: m, Cause: cause}
}

// wakeParent makes the command that has submitted another one due, so that it fills the free place at once. One that is pausing
// after an error is left alone, because its attempts are counted. The caller holds m.mu.
func (m *Manager) wakeParent(child journal.Entry) {
	for _, t := range m.tasks {
		isParent := t.causeOfChildren != "" && t.causeOfChildren == child.Cause
		if isParent && t.tries == 0 {
			t.due = m.Now()
			t.again = t.busy
			m.poke()
		}
	}
}

// ChildState summarizes the state of a sub-command.
type ChildState int

// States of a sub-command.
const (
	ChildAbsent ChildState = iota // not submitted
	ChildRunning
	ChildDone
	ChildFailed
	ChildUnknown // an administrator must resolve it
)

// Child is a sub-command.
type Child struct {
	api.Command
	Status ChildState
}

// Key returns its Command.Key.
func (c Child) Key() string { return keyFrom(c.Origin, c.Sequence) }

// Subject returns the guest or the volume in its arguments.
func (c Child) Subject() string {
	var args struct{ Guest, Volume string }
	_ = json.Unmarshal(c.Args, &args) //nolint:errcheck // it is only shown
	return cmp.Or(args.Guest, args.Volume, c.Kind)
}

// Lines returns the statements of its outcome or of the reason of its failure, without the warnings. There is at least one.
func (c Child) Lines() []api.Text {
	if c.Status == ChildUnknown {
		return []api.Text{api.Textf("the result is unknown; see %s", api.Advise("virtlvm command show %d", c.ID))}
	}
	if len(c.Summary) == 0 {
		return Statements([]string{cmp.Or(c.Error, c.Outcome)}, c.Remedies...)
	}
	return Statements(c.Summary, c.Remedies...)
}

// Text returns its Lines as a part of another message.
func (c Child) Text() api.Text { return JoinTexts(c.Lines(), "; ") }

// Result returns its Text without the remedies, as for a log.
func (c Child) Result() string { return c.Text().Message }

// NewRequest returns the request for a sub-command. executor may be empty.
func NewRequest(kind, executor string, args any) api.CommandRequest {
	doc, _ := json.Marshal(args) // plain data
	return api.CommandRequest{Kind: kind, Args: doc, Executor: executor}
}

func (r Children) childOf(ctx context.Context, c api.Command) Child {
	child := Child{c, ChildDone}
	switch state := model.CommandState(c.State); {
	case state == model.StateReconcileSkip:
		child.Status = ChildUnknown
	case !state.Final():
		return Child{c, ChildRunning}
	case c.Error != "":
		child.Status = ChildFailed
	}
	for _, w := range c.Warnings {
		isAboutTheHost := w.Code == api.WarnNotChecked && w.Host != "" // once is enough
		hasSubject := r.Subject != "" && strings.Contains(w.Message, r.Subject)
		if !isAboutTheHost && !hasSubject {
			w.Message = cmp.Or(r.Subject, child.Subject()) + ": " + w.Message
		}
		api.Warn(ctx, w.Code, w.Host, "%s", w.Text())
	}
	return child
}

// Find returns the sub-command with a key.
func (r Children) Find(ctx context.Context, key string) (Child, error) {
	c, found, err := r.Commands.Submitted(ctx, key)
	if err != nil || !found {
		return Child{}, err
	}
	return r.childOf(ctx, c), nil
}

// Ensure is Find, but submits a sub-command that is absent. An error means that it was not accepted.
func (r Children) Ensure(ctx context.Context, key string, req api.CommandRequest) (Child, error) {
	if child, err := r.Find(ctx, key); err != nil || child.Status != ChildAbsent {
		return child, err
	}
	req.IdempotencyKey = key
	c, refusal := r.Commands.Request(ctx, req, r.Cause)
	if refusal == nil {
		return r.childOf(ctx, c), nil
	}
	child, unread := r.Find(ctx, key)
	tolerate.Log(ctx, "find a sub-command", unread)
	if child.Status != ChildAbsent { // it is journalled, and its delivery is repeated
		return child, nil
	}
	return Child{}, refusal
}

// Await returns a sub-command when it has ended, or with its latest progress after a timeout.
func (r Children) Await(ctx context.Context, child Child, timeout time.Duration) (Child, error) {
	if child.Status != ChildRunning {
		return child, nil
	}
	within, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.Commands.AwaitEnd(within, child.ID)
	c, err := r.Commands.View(ctx, child.ID, within.Err() != nil)
	if err != nil {
		return child, err
	}
	return r.childOf(ctx, c), ctx.Err()
}

// SubmitAndWait submits a sub-command, or passes on the cancellation of its parent, and then waits for a while.
func (r Children) SubmitAndWait(ctx context.Context, parent Command, key string, req api.CommandRequest) (Child, error) {
	child, err := r.ensureOrCancel(ctx, parent, key, req)
	if err != nil {
		return child, err
	}
	if child.Status == ChildAbsent {
		return child, errors.New("it was cancelled before it began")
	}

	defer api.WaitingFor(ctx, fmt.Sprintf("command %d (%s)", child.ID, child.Kind))()
	return r.Await(ctx, child, 30*time.Second)
}

// ensureOrCancel returns the sub-command even if it could not be cancelled.
func (r Children) ensureOrCancel(ctx context.Context, parent Command, key string, req api.CommandRequest) (Child, error) {
	if parent.Cancelled == "" {
		return r.Ensure(ctx, key, req)
	}

	child, err := r.Find(ctx, key)
	if err != nil {
		return child, err
	}
	return child, r.Cancel(ctx, child)
}

// Cancel cancels the sub-commands that are running.
func (r Children) Cancel(ctx context.Context, children ...Child) error {
	var failed error
	for _, child := range children {
		if child.Status != ChildRunning || child.Cancelled != "" {
			continue
		}

		_, err := r.Commands.Cancel(ctx, child.ID, api.CancelRequest{}, r.Cause)
		tooLate := api.KindOf(err) == api.KindBadRequest // it has ended, or is being reconciled
		if !tooLate {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}
