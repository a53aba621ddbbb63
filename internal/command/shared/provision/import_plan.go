package provision

import (
	"slices"
	"strings"

	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/disk/hostfile"
)

// ImportPlan is the part of the stored plan that only guest.import has.
type ImportPlan struct {
	Descriptor hostfile.File      `json:"descriptor"`
	Digests    []appliance.Digest `json:"digests,omitempty"`
	MACs       []string           `json:"macs,omitempty"`
	Conversion *Conversion        `json:"conversion,omitempty"`
	KeptUUID   string             `json:"kept_uuid,omitempty"`
	// Replaced names the devices that have another model now, and Dropped what the guest no longer has.
	Replaced []string `json:"replaced,omitempty"`
	Dropped  []string `json:"dropped,omitempty"`
	// Excluded lists the targets of the disks that backups leave out.
	Excluded []string `json:"excluded,omitempty"`
	Protect  bool     `json:"protect,omitempty"`
}

// Changes returns the notes of the plan.
func (p ImportPlan) Changes() []string {
	all := slices.Clone(p.Replaced)
	for _, what := range p.Dropped {
		all = append(all, "dropped "+what)
	}
	if len(p.Excluded) > 0 {
		all = append(all, "backups leave out "+strings.Join(p.Excluded, ", ")+", as in the source")
	}
	if p.Protect {
		all = append(all, "the guest is protected from deletion, as in the source")
	}
	return all
}

// Conversion is the plan for virt-v2v.
type Conversion struct {
	Program string `json:"program"`
	Domain  string `json:"domain"`
}
