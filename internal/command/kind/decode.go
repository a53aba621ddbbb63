package kind

import (
	"bytes"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// DecodeArgs reads the arguments of a request strictly.
func DecodeArgs(args json.RawMessage, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(args))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return api.Errorf(api.KindBadRequest, "invalid arguments: %v", err)
	}
	return nil
}

// DecodePlan decodes the stored plan of a command. A type needs it only for a command other than the one that it runs.
func DecodePlan(c command.Command, into any) error {
	if err := json.Unmarshal(c.Plan, into); err != nil {
		return api.Errorf(api.KindInternal, "cannot read the plan of command %s: %v", c.Key, err)
	}
	return nil
}

// recordOf returns the record of a new plan, which may have another type with the same JSON.
func recordOf[P any](planned command.Plan) (P, error) {
	plan, hasType := planned.Record.(P)
	if hasType {
		return plan, nil
	}
	encoded, err := json.Marshal(planned.Record)
	if err != nil {
		return plan, err
	}
	err = DecodePlan(command.Command{Plan: encoded}, &plan)
	return plan, err
}

func (k adapter[A, P]) newRun(c command.Command, s command.Status) *Run[P] {
	attempt := &Attempt{Command: c, Status: s, IsPlanned: len(c.Plan) > 0, holds: k.holds}
	r := &Run[P]{Attempt: attempt, judge: k.declared.Judge}
	attempt.action = func() string {
		if k.declared.Action == nil {
			return "run " + c.Kind
		}
		return k.declared.Action(r.Plan)
	}
	return r
}

// planned returns the Run of a command that must have a plan.
func (k adapter[A, P]) planned(c command.Command, s command.Status) (*Run[P], error) {
	r := k.newRun(c, s)
	return r, DecodePlan(c, &r.Plan)
}

// perhapsPlanned returns the Run of a command whose plan may be unknown.
func (k adapter[A, P]) perhapsPlanned(c command.Command) (*Run[P], error) {
	if len(c.Plan) > 0 {
		return k.planned(c, command.Status{})
	}
	r := k.newRun(c, command.Status{})
	if k.declared.Unplanned == nil {
		return r, nil
	}

	var args A
	if err := DecodeArgs(c.Args, &args); err != nil {
		return nil, err
	}
	r.Plan = k.declared.Unplanned(args)
	return r, nil
}
