package qemuimg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// continueBitmaps gives a new overlay an empty bitmap for each enabled, consistent one of its backing image, as libvirt
// does for a running guest. key opens the overlay.
func (q Tool) continueBitmaps(ctx context.Context, path string, spec ImageSpec, key []byte) error {
	if !spec.ContinueBitmaps {
		return nil
	}
	bitmaps, err := q.Bitmaps(ctx, spec.Backing)
	overlay := storage.Layer{Image: api.Image{Path: path, Format: storage.Qcow2}}
	if spec.Encrypted {
		overlay.Encryption.Format = storage.LUKS
	}
	for _, b := range bitmaps {
		if err == nil && b.Valid() {
			_, err = q.run(ctx, key, []string{"bitmap", "--add", "-g", fmt.Sprint(b.Granularity), "--", ChainName(overlay, nil), b.Name})
		}
	}
	if err != nil {
		return api.Errorf(api.KindInternal, "cannot continue the dirty bitmaps of %s: %v", spec.Backing, err)
	}
	return nil
}

// Over returns the specification of an overlay on an image. Subclusters spare it the copy of a whole cluster for each small
// write. They double the L2 tables, so a large disk gets clusters of twice the size.
func (s ImageSpec) Over(path, format string) ImageSpec {
	s.Backing, s.BackingFormat = path, format
	cluster := storage.ClusterSize(s.Options)
	if cluster < 64<<10 { // the administrator's choice, which has the same purpose
		return s
	}
	if s.Size > domainedit.DefaultCache*domainedit.TableRatio/2 {
		cluster = max(cluster, 128<<10)
	}
	s.Options = append(slices.DeleteFunc(slices.Clone(s.Options), func(o string) bool {
		return o == storage.OptionSubclusters || o == storage.OptionV2 || strings.HasPrefix(o, "cluster_size=")
	}), storage.OptionSubclusters, fmt.Sprint("cluster_size=", cluster))
	return s
}

// ErrPullCrashes reports a fault of QEMU. Its copy-on-read, which a block pull applies to the guest's reads, aborts in a cluster
// that is only partly allocated.
var ErrPullCrashes = errors.New("QEMU before 8.2 can crash while it flattens an overlay with subclusters")

// CheckPull returns nil if this host's QEMU can run a block pull into an overlay with the given creation options.
func (q Tool) CheckPull(ctx context.Context, options []string) error {
	const fixed = 8_002_000
	if q.QEMUVersion == nil || !slices.Contains(options, storage.OptionSubclusters) {
		return nil
	}
	version, err := q.QEMUVersion(ctx)
	if err != nil {
		return err
	}
	if version < fixed {
		return ErrPullCrashes
	}
	return nil
}
