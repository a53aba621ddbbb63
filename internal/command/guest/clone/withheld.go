package clone

import (
	"os"
	"path/filepath"

	"virtlvm/internal/command/shared/membership"
)

// withheld lists the settings of the source that the clone does not get.
func (k guestClone) withheld(src source) []string {
	entry, _ := k.Registry.Lookup(src.UUID)
	_, err := os.Lstat(filepath.Join(k.Dirs.Definitions, "autostart", src.Name+".xml"))
	return membership.Withheld{
		Tags:      src.Tags,
		Restart:   entry.Guest != nil && entry.Guest.HA != nil,
		Rules:     !entry.Rules().IsZero(),
		Autostart: err == nil,
	}.List()
}
