package check

import (
	"fmt"
	"slices"

	"virtlvm/internal/api"
)

const (
	unknownVG    = "volume group %s is named in virtlvm.toml but was not found on this host"
	unknownVGFix = "correct or remove the name, or check the storage paths and the devices file or filter in lvm.conf"
)

// ConfigProblems reports the volume groups that the configuration names and a status does
// not list. It runs no program.
func (c *Checker) ConfigProblems(status api.Status) []string {
	if !status.Ready { // the volume groups have not been listed yet
		return nil
	}
	var problems []string
	for _, name := range c.sources.Scope() {
		if !slices.ContainsFunc(status.VGs, func(vg api.VG) bool { return vg.Name == name }) {
			problems = append(problems, fmt.Sprintf(unknownVG, name)+"; "+unknownVGFix)
		}
	}
	return problems
}
