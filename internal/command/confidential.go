package command

import (
	"context"
	"encoding/json"

	"virtlvm/internal/api"
)

type confidentialKey struct{}

// Confidential returns the value of a confidential argument, which the arguments contain only as api.Redacted. Plan
// and Start have it, unless a daemon was restarted since the submission.
func Confidential(ctx context.Context, name string) (value string, ok bool) {
	value, ok = confidentialOf(ctx)[name]
	return value, ok
}

// WithConfidential sets the results of Confidential.
func WithConfidential(ctx context.Context, values map[string]string) context.Context {
	return context.WithValue(ctx, confidentialKey{}, values)
}

func confidentialOf(ctx context.Context) map[string]string {
	values, _ := ctx.Value(confidentialKey{}).(map[string]string)
	return values
}

// redact moves the confidential arguments of a request to the context, before anything stores or logs the request.
func redact(ctx context.Context, req *api.CommandRequest) context.Context {
	var args map[string]json.RawMessage
	_ = json.Unmarshal(req.Args, &args) //nolint:errcheck // newEntry refuses anything but an object
	values := map[string]string{}
	found := false
	for name, raw := range args {
		canonical, confidential := api.ConfidentialArg(name)
		var text string
		found = found || confidential // encoding the arguments again drops the earlier value of a repeated name
		isString := json.Unmarshal(raw, &text) == nil
		isEmpty := isString && text == ""
		if !confidential || isEmpty {
			continue
		}
		if isString {
			values[canonical] = text
		}
		args[name] = json.RawMessage(`"` + api.Redacted + `"`)
	}
	if found {
		req.Args, _ = json.Marshal(args) // it was decoded from JSON
	}
	return WithConfidential(ctx, values)
}
