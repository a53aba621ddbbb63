package gate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

// Mark is a VG tag by which the destination of a migration tells the source, through the SAN, that it runs the guest.
// It is evidence, not a lock.
type Mark struct {
	VG  string `json:"vg"`
	Tag string `json:"tag"`
}

// NewMark returns the mark for a grant of the host source.
func NewMark(vg, source, grant string) Mark {
	return Mark{VG: vg, Tag: model.TagResumed + source + "/" + grant}
}

// MarksFor returns the marks in a VG that are meant for a source.
func MarksFor(vg lvm.VG, source string) []Mark {
	var marks []Mark
	for _, tag := range vg.Tags {
		if strings.HasPrefix(tag, model.TagResumed+source+"/") {
			marks = append(marks, Mark{VG: vg.Name, Tag: tag})
		}
	}
	return marks
}

// IsZero reports whether no mark was agreed.
func (m Mark) IsZero() bool { return m == Mark{} }

// VGReader lists volume groups.
type VGReader interface {
	VGs(ctx context.Context, names ...string) ([]lvm.VG, error)
}

// IsSet reads the mark from the SAN.
func (m Mark) IsSet(ctx context.Context, reader VGReader) (bool, error) {
	vgs, err := reader.VGs(ctx, m.VG)
	if err != nil {
		return false, err
	}
	if len(vgs) != 1 {
		return false, fmt.Errorf("cannot read the tags of volume group %s: LVM does not list it", m.VG)
	}
	return slices.Contains(vgs[0].Tags, m.Tag), nil
}

// RemoveCmd returns the command that removes the mark.
func (m Mark) RemoveCmd() run.Cmd { return m.command("--deltag") }

func (m Mark) command(option string) run.Cmd {
	return run.Cmd{Name: "vgchange", Args: []string{option, m.Tag, m.VG}, Err: lvm.CheckVG(m.VG)}
}
