package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// copies prints the copies that fill the disks of a guest, and whether the source of an import is still needed.
func (p *program) copies(drives []api.GuestDrive) {
	var sources []string
	isNeeded := false
	for _, d := range drives {
		if d.Copy == nil {
			continue
		}
		sources = append(sources, d.Copy.Sources...)
		if d.Copy.State != api.CopyComplete {
			isNeeded = true
			p.field(d.Copy.Kind, d.Target+" "+copyState(*d.Copy))
		}
	}
	if len(sources) == 0 {
		return
	}

	files := strings.Join(slices.Compact(slices.Sorted(slices.Values(sources))), ", ")
	if isNeeded {
		p.field("source", "still needed, and must not change: "+files)
		return
	}
	p.field("source", "no longer needed: "+files)
}

// copyState completes the sentence "DISK ..." for an unfinished copy.
func copyState(c api.DiskCopy) string {
	switch {
	case c.State == api.CopyChanged:
		return "may contain mixed data, because its source has changed; see 'virtlvm status'"
	case c.State != api.CopyRunning:
		return "is waiting to be copied"
	case c.Total == 0:
		return "is being copied"
	}
	text := fmt.Sprintf("is being copied, %d%% of %s", 100*c.Done/c.Total, api.FormatSize(c.Total))
	if c.Left > 0 {
		text += fmt.Sprintf(", %s left", time.Duration(c.Left)*time.Second)
	}
	return text
}
