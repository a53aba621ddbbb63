// Package jsondoc reads and writes the versioned JSON documents that virtlvm stores: objects whose field "version" names
// their format. It tells a damaged document from one of a newer release, and never replaces the latter.
package jsondoc

import (
	"encoding/json"
	"errors"
	"fmt"
)

var (
	// ErrDamaged means that a document is invalid. It omits the parser's message, which can quote a secret.
	ErrDamaged = errors.New("it is damaged")
	// ErrNewer means that a document has a higher version than this release supports.
	ErrNewer = errors.New("from a newer release; upgrade virtlvm on this host")
)

// Decode decodes a document of a version into value, which is undefined after an error. That wraps ErrNewer or ErrDamaged.
func Decode(data []byte, version int, value any) error {
	if err := CheckVersion(data, version); err != nil {
		return err
	}
	if err := json.Unmarshal(data, value); err != nil {
		return ErrDamaged
	}
	return nil
}

// CheckVersion reads only the version of a document, because a newer format may give any other field a new type.
// Its error wraps ErrNewer or ErrDamaged.
func CheckVersion(data []byte, version int) error {
	var header struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(data, &header); err != nil {
		return ErrDamaged
	}
	if header.Version > version {
		return fmt.Errorf("it has version %d, %w", header.Version, ErrNewer)
	}
	if header.Version < version {
		return ErrDamaged
	}
	return nil
}
