package vgmeta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvmtext"
)

// lunTimeout bounds a program that reads LUNs.
const lunTimeout = 45 * time.Second

// Label is a physical volume as LVM finds it on this host.
type Label struct {
	Device string `json:"pv_name"`
	PV     string `json:"pv_uuid"`
	VG     string `json:"vg_name"`
	VGUUID string `json:"vg_uuid"` // empty if LVM finds no metadata that lists the PV
	Areas  int    `json:"pv_mda_used_count,string"`
}

// Labels lists the physical volumes that have a device. It takes no lock.
func (h Host) Labels(ctx context.Context) ([]Label, error) {
	const fields = "pv_name,pv_uuid,vg_name,vg_uuid,pv_mda_used_count"
	args := []string{"--reportformat", "json", "-o", fields, "--shared", "--foreign", "--nolocking"}
	res, err := h.Runner.Run(ctx, run.Cmd{Name: "pvs", Args: args, Timeout: lunTimeout})
	if err != nil {
		return nil, fmt.Errorf("cannot list the physical volumes: %w", err)
	}
	var doc struct{ Report []struct{ PV []Label } }
	if err := json.Unmarshal(res.Stdout, &doc); err != nil {
		return nil, fmt.Errorf("cannot parse the output of pvs: %w", err)
	}
	var labels []Label
	for _, part := range doc.Report {
		labels = append(labels, part.PV...)
	}
	return slices.DeleteFunc(labels, func(l Label) bool { return l.Device == "[unknown]" }), nil
}

// Committed returns the current metadata on an intact physical volume.
func (h Host) Committed(ctx context.Context, device string) (*Metadata, error) {
	text, err := h.dump(ctx, device, "metadata")
	if err != nil {
		return nil, err
	}
	m, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the metadata on %s: %w", device, err)
	}
	return m, nil
}

var searchResult = regexp.MustCompile(`metadata at (\d+) length \d+ crc \S+ vg \S+ seqno (\d+) id (\S+)`)

// ErrNoRemnant means that a metadata area contains no complete copy of the VG.
var ErrNoRemnant = errors.New("no metadata remains")

// Remnant returns the newest complete copy of a VG in the metadata area of a damaged physical volume. The area is a ring
// of former versions, and ends at dataStart.
func (h Host) Remnant(ctx context.Context, device string, dataStart int64, vgUUID string) (*Metadata, error) {
	const areaStart = 4096
	area := fmt.Sprintf("mda_offset=%d mda_size=%d", areaStart, dataStart-areaStart)
	res, err := h.pvck(ctx, device, "metadata_search", "--settings", area)
	if err != nil {
		return nil, err
	}
	found := searchResult.FindAllStringSubmatch(string(res.Stdout), -1)
	found = slices.DeleteFunc(found, func(match []string) bool { return match[3] != vgUUID })
	slices.SortFunc(found, func(a, b []string) int { return int(lvmtext.Number(b[2]) - lvmtext.Number(a[2])) })

	// Only the copy at the edge of the damage can be incomplete.
	for _, match := range found[:min(2, len(found))] {
		text, err := h.dump(ctx, device, "metadata_search", "--settings", area+" metadata_offset="+match[1])
		if err != nil {
			return nil, err
		}
		if m, err := Parse(text); err == nil {
			return m, nil
		}
	}
	return nil, ErrNoRemnant
}

// dump returns the text that pvck extracts. Its standard output would mix that with messages.
func (h Host) dump(ctx context.Context, device, kind string, args ...string) (string, error) {
	dir, err := os.MkdirTemp("", "virtlvm-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	file := filepath.Join(dir, "metadata")
	if _, err := h.pvck(ctx, device, kind, append(args, "--file", file)...); err != nil {
		return "", err
	}
	text, err := os.ReadFile(file)
	return string(text), err
}

// pvck ignores the devices file, which may not match a device without a label. It does not work with --devices.
func (h Host) pvck(ctx context.Context, device, kind string, args ...string) (run.Result, error) {
	args = slices.Concat([]string{"pvck", "--dump", kind}, args, []string{"--devicesfile", "", device})
	res, err := h.Runner.Run(ctx, run.Cmd{Name: "lvm", Args: args, Timeout: lunTimeout})
	if err != nil {
		return res, fmt.Errorf("cannot read the metadata area of %s: %w", device, err)
	}
	return res, nil
}
