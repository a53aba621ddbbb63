package api

import "encoding/json"

// SpellOut returns the arguments of a request with a default that differs in release 0.5.0, in a form that this release and that
// one read alike. It returns nil if they rely on no such default.
func SpellOut(kind string, args json.RawMessage) json.RawMessage {
	if kind != KindGuestAttach && kind != KindGuestDetach {
		return nil
	}
	var scope struct{ Live, Config, Persistent bool }
	var fields map[string]json.RawMessage
	if json.Unmarshal(args, &scope) != nil || json.Unmarshal(args, &fields) != nil || fields == nil {
		return nil // the executor refuses them
	}
	if scope.Live || scope.Config || scope.Persistent {
		return nil
	}
	fields["persistent"] = json.RawMessage("true")
	explicit, _ := json.Marshal(fields)
	return explicit
}
