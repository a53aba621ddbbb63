package membership

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/objects"
)

// KeptHosts returns the allowed hosts of an original if the definition of its copy names a secret. The copy has them from the moment
// of its registration, because every other host would fetch the secret.
func KeptHosts(allowed []string, definition []byte) []string {
	refs, err := objects.RefsOf(string(definition))
	if err == nil && !slices.ContainsFunc(refs, func(ref objects.Ref) bool { return ref.Kind == objects.KindSecret }) {
		return nil
	}
	return allowed
}

// Withheld is what an original has and its copy does not get, because commands and hosts would then start both, or place one by the
// other.
type Withheld struct {
	Tags      []string
	Restart   bool // automatic restart
	Autostart bool // libvirt's
	// Rules are those of the original, and KeptHosts is the part of them that the copy gets.
	Rules     api.PlacementRules
	KeptHosts []string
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
	if len(w.KeptHosts) == 0 && !w.Rules.IsZero() {
		parts = append(parts, "placement rules")
	} else if w.Rules.HasGroup() {
		parts = append(parts, "placement groups")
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
