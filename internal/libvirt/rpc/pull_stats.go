package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"

	"github.com/digitalocean/go-libvirt"
)

// QEMU crashes if it receives query-named-block-nodes between the end of a block pull and libvirt's dismissal of the job
// (QEMU issue 3149). libvirt's block statistics use that command, so they must not be read from a guest with such a job.

// pullStatus is a part of libvirt's status file of a guest.
type pullStatus struct {
	Jobs  []statusJob `xml:"blockjobs>blockjob"`
	Disks []struct {
		statusImage
		Target struct {
			Dev string `xml:"dev,attr"`
		} `xml:"target"`
	} `xml:"domain>devices>disk"`
}

type statusJob struct {
	Type string `xml:"type,attr"`
}

// statusImage is a disk, a backingStore or a mirror.
type statusImage struct {
	Index  string `xml:"index,attr"` // of a backingStore
	Source struct {
		Dev   string `xml:"dev,attr"`
		File  string `xml:"file,attr"`
		Index string `xml:"index,attr"`
	} `xml:"source"`
	Backing *statusImage `xml:"backingStore"`
	Mirror  *statusImage `xml:"mirror"`
}

// pulling returns the status of a guest that has a block pull, and otherwise nil.
func (v *Virt) pulling(dom libvirt.Domain) *pullStatus {
	doc, _ := os.ReadFile(filepath.Join(v.o.StatusDir, filepath.Base(dom.Name+".xml"))) //nolint:errcheck // a stopped guest has none
	var s pullStatus
	if !bytes.Contains(doc, []byte("<blockjob ")) || xml.Unmarshal(doc, &s) != nil || !slices.Contains(s.Jobs, statusJob{"pull"}) {
		return nil
	}
	return &s
}

// allocationsDuringPull replaces libvirt's statistics by a safe monitor command. It does not report thresholds.
func (v *Virt) allocationsDuringPull(ctx context.Context, what, guest string, s *pullStatus) ([]Allocation, error) {
	var nodes []struct {
		Name  string `json:"node-name"`
		Stats struct {
			End int64 `json:"wr_highest_offset"`
		}
	}
	if err := tell(ctx, v, what, guest, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return monitorQuery(l, dom, "query-blockstats", map[string]any{"query-nodes": true}, &nodes)
	}); err != nil {
		return nil, err
	}
	ends := map[string]int64{}
	for _, n := range nodes {
		ends[n.Name] = n.Stats.End
	}
	var all []Allocation
	for _, d := range s.Disks {
		all = append(all, d.allocations(d.Target.Dev, ends)...)
	}
	return all, nil
}

// allocations describes an image, which may be nil, and those that it refers to. ends is indexed by node name.
func (im *statusImage) allocations(target string, ends map[string]int64) (all []Allocation) {
	if im == nil {
		return nil
	}
	index := cmp.Or(im.Source.Index, im.Index)
	if end, known := ends["libvirt-"+index+"-storage"]; known {
		all = append(all, Allocation{Node: target + "[" + index + "]", Path: cmp.Or(im.Source.Dev, im.Source.File), End: end})
	}
	return slices.Concat(all, im.Backing.allocations(target, ends), im.Mirror.allocations(target, ends))
}
