package chain

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"virtlvm/internal/api"
)

const (
	maxName        = 200
	maxDescription = 4096
)

// CheckText validates the name and description of a new snapshot. Both are stored only in the record.
func CheckText(name, description string) error {
	var problem string
	switch {
	case len(description) > maxDescription:
		return fmt.Errorf("the description is longer than %d bytes", maxDescription)
	case name == "" || len(name) > maxName:
		problem = fmt.Sprintf("it must have 1 to %d bytes", maxName)
	case strings.ContainsFunc(name, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }):
		problem = "it must not contain unprintable characters"
	case name[0] == '-' || strings.TrimSpace(name) != name:
		problem = "it must not begin with a dash or space, or end with a space"
	default:
		return nil
	}
	return fmt.Errorf("invalid snapshot name %.60q: %s", name, problem)
}

var overlaySuffix = regexp.MustCompile(`-layer-[0-9a-f]{8}$`)

// Overlay plans the layer that a command creates above l, in the same VG and with the same secret.
func (l Layer) Overlay(command string) Layer {
	vg, lv, _ := strings.Cut(l.Volume, "/")
	name := fmt.Sprintf("%s/%.40s-layer-%.4x", vg, overlaySuffix.ReplaceAllString(lv, ""), sha256.Sum256([]byte(command+l.Path)))
	return Layer{Image: api.Image{Path: "/dev/" + name, Format: "qcow2", Encryption: l.Encryption}, Volume: name, Parent: l.Path}
}
