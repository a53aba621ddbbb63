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

// overlayPrefix starts the names of all overlays that snapshot commands create above l.
func (l Layer) overlayPrefix() string {
	vg, lv, _ := strings.Cut(l.Volume, "/")
	return fmt.Sprintf("%s/%.40s", vg, overlaySuffix.ReplaceAllString(lv, ""))
}

// Generated reports whether the layer has a name that Overlay generates.
func (l Layer) Generated() bool { return overlaySuffix.MatchString(l.Volume) }

// Generates reports whether another volume has the name of an overlay of the same disk.
func (l Layer) Generates(volume string) bool {
	other := Layer{Volume: volume}
	return volume != l.Volume && other.Generated() && other.overlayPrefix() == l.overlayPrefix()
}

// Overlay plans the layer that a command creates above l, in the same VG and with the same secret.
func (l Layer) Overlay(command string) Layer {
	name := fmt.Sprintf("%s-layer-%.4x", l.overlayPrefix(), sha256.Sum256([]byte(command+l.Path)))
	return Layer{Image: api.Image{Path: "/dev/" + name, Format: "qcow2", Encryption: l.Encryption}, Volume: name, Parent: l.Path}
}
