package deps

import (
	"encoding/json"

	"virtlvm/internal/command"
)

// WithResult adds a typed result to a verdict. Finish uses it if Command.Result would have to query LVM again.
func WithResult(v command.Verdict, result any) (_ command.Verdict, err error) {
	v.Answer, err = json.Marshal(result)
	return v, err
}
