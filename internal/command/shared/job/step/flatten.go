package step

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// flatten copies the data of a backing chain into its idle overlay, and then unlinks the chain.
type flatten struct {
	Disk    string         `json:"disk"`    // the overlay with its chain, as a qemuimg.ChainName
	Backing string         `json:"backing"` // the chain alone
	Overlay string         `json:"overlay"` // the overlay alone
	Size    int64          `json:"size"`    // of the disk
	Bytes   int64          `json:"bytes"`   // to copy, for the progress
	Secret  api.Encryption `json:"secret,omitzero"`
	// Cluster is the cluster size of an overlay with subclusters, or 0.
	Cluster int64 `json:"cluster,omitempty"`
	// Bandwidth is in MiB/s, or 0.
	Bandwidth int64 `json:"bandwidth,omitempty"`
}

// FlattenStep returns the step that makes a volume independent of its backing chain.
func FlattenStep(v storage.Volume, bytes, bandwidth int64) []string {
	s := &flatten{
		Disk: qemuimg.ChainName(v.Image, v.Backing), Overlay: qemuimg.ChainName(v.Image, nil),
		Size: v.VirtualSize(), Bytes: bytes, Secret: v.Image.Encryption, Bandwidth: bandwidth,
	}
	if options := v.Image.Header.Options; slices.Contains(options, storage.OptionSubclusters) {
		s.Cluster = storage.ClusterSize(options)
	}
	if len(v.Backing) > 0 { // otherwise a definition hides the image that the header names
		s.Backing = qemuimg.ChainName(v.Backing[0], v.Backing[1:])
	}
	return commandLine("flatten", s)
}

func (s *flatten) run(ctx context.Context, h Host) error {
	run, err := h.toolWith(ctx, s.Secret)
	if err != nil {
		return err
	}
	if err := s.pull(h, run); err != nil {
		return err
	}
	err = run.eachExtent(s.Disk, func(e qemuimg.Extent) error {
		if e.Depth > 0 && !e.Zero {
			return fmt.Errorf("the data at offset %d was not copied from the backing chain", e.Start)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return run(h.Stdout, "qemu-img", "rebase", "-u", "-t", "directsync", "-f", storage.Qcow2, "-b", "", s.Overlay)
}

func (s *flatten) pull(h Host, run tool) error {
	if s.Backing == "" {
		return nil
	}
	copying := pull{host: h, run: run, disk: s.Disk, size: s.Size, cluster: s.Cluster, bytes: s.Bytes, bandwidth: s.Bandwidth}
	err := run.eachExtent(s.Backing, func(e qemuimg.Extent) error {
		if e.Zero {
			return nil
		}
		return copying.data(e)
	})
	if err != nil {
		return err
	}
	return copying.flush()
}
