package copies

// Bytewise reports whether the copy needs no format conversion.
func (p Plan) Bytewise() bool { return p.Method().Verbatim() }
