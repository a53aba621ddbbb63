package membership

import "strings"

// Withheld is what an original has and its copy does not get, because commands and hosts would then start both, or place one by the
// other.
type Withheld struct {
	Tags      []string
	Restart   bool // automatic restart
	Rules     bool // placement rules
	Autostart bool // libvirt's
}

// List names each part.
func (w Withheld) List() []string {
	var parts []string
	for _, tag := range w.Tags {
		parts = append(parts, "tag "+tag)
	}
	if w.Restart {
		parts = append(parts, "automatic restart")
	}
	if w.Rules {
		parts = append(parts, "placement rules")
	}
	if w.Autostart {
		parts = append(parts, "autostart")
	}
	return parts
}

// NotInherited returns the sentence about a result of Withheld.List, which must not be empty.
func NotInherited(parts []string) string {
	return "not inherited from the original: " + strings.Join(parts, ", ")
}
