package jsondoc

import (
	"encoding/json"
	"strings"
)

// object is a JSON object whose values keep their exact text.
type object map[string]json.RawMessage

// Rewrite encodes doc as the successor of previous, and keeps the fields of previous that T does not know. A later release can
// therefore add a field without a new version, and a host with this release does not drop it.
//
// An unknown field stays as long as the object that contains it, at any depth of structs and maps, but not within arrays.
func Rewrite[T any](previous []byte, doc *T) ([]byte, error) {
	next, err := json.Marshal(doc)
	if err != nil || previous == nil {
		return next, err
	}

	// The fields that T knows are those that survive decoding and encoding.
	var understood T
	if err := json.Unmarshal(previous, &understood); err != nil {
		return nil, ErrDamaged
	}
	known, err := json.Marshal(&understood)
	if err != nil {
		return nil, err
	}

	merged, _ := addUnknown(next, previous, known)
	return merged, nil
}

// addUnknown returns next with the fields that previous has and known lacks, and whether there were any.
func addUnknown(next, previous, known json.RawMessage) (json.RawMessage, bool) {
	nextFields := fieldsOf(next)
	knownFields := fieldsOf(known)
	if nextFields == nil || knownFields == nil {
		return next, false
	}

	added := false
	for name, value := range fieldsOf(previous) {
		current, isSet := nextFields[name]
		if isSet {
			merged, changed := addUnknown(current, value, knownFields[name])
			nextFields[name] = merged
			added = added || changed
			continue
		}
		if !knownFields.has(name) {
			nextFields[name] = value
			added = true
		}
	}
	if !added {
		return next, false
	}
	merged, _ := json.Marshal(nextFields)
	return merged, true
}

// fieldsOf returns nil for a value that is not an object.
func fieldsOf(value json.RawMessage) object {
	var fields object
	if json.Unmarshal(value, &fields) != nil {
		return nil
	}
	return fields
}

// has ignores case, as the decoder does.
func (o object) has(name string) bool {
	if _, found := o[name]; found {
		return true
	}
	for other := range o {
		if strings.EqualFold(other, name) {
			return true
		}
	}
	return false
}
