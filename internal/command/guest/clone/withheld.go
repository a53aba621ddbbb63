package clone

import (
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/membership"
)

// withheld lists the settings of the source that the clone does not get.
func (k guestClone) withheld(src source, a api.CloneArgs) []string {
	entry, _ := k.Registry.Lookup(src.UUID)
	_, err := os.Lstat(filepath.Join(k.Dirs.Definitions, "autostart", src.Name+".xml"))
	return membership.Withheld{
		Tags:      slices.DeleteFunc(slices.Clone(src.Tags), func(tag string) bool { return slices.Contains(a.Tags, tag) }),
		Restart:   entry.Guest != nil && entry.Guest.HA != nil && !a.HA,
		Rules:     entry.Rules(),
		KeptHosts: membership.KeptHosts(entry.Rules().Hosts, src.xml),
		Autostart: err == nil,
	}.List()
}
