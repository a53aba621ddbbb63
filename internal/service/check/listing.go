package check

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/san/vgread"
)

// Metadata is the daemon's reader of VG metadata.
type Metadata interface {
	Verify(ctx context.Context, vg string) error
	Disabled() (reason string)
}

// Listings is the comparison of the metadata on the LUNs with LVM's reports.
type Listings struct {
	Compared   map[string]error // by VG; nil if they agree
	Difference string           // that has turned the reader off, now or earlier
}

// gatherListings omits the VGs that LVM has just failed to lock, because each further report would wait as long.
func (s *Sources) gatherListings(ctx context.Context, f *Facts) {
	defer s.gatherDifference(f)
	if s.Metadata == nil || s.ListsWithLVS() || f.Known.Err != nil {
		return
	}
	f.Listings.Compared = map[string]error{}
	for _, c := range f.managed() {
		if c.Err == nil && !slices.Contains(f.Unlocked, c.VG.Name) {
			f.Listings.Compared[c.VG.Name] = s.Metadata.Verify(ctx, c.VG.Name)
		}
	}
}

func (s *Sources) gatherDifference(f *Facts) {
	if s.Metadata != nil {
		f.Listings.Difference = s.Metadata.Disabled()
	}
}

func checkListing(f *Facts) Result {
	if f.Listings.Difference != "" {
		var found findings
		found.warn(`report this as a bug, set listing = "lvs" under [lvm] in virtlvm.toml, and run 'systemctl restart virtlvmd'`,
			"virtlvmd has misread LVM's metadata, and now runs lvs instead: %s", f.Listings.Difference)
		return found.result("")
	}
	var agreeing []string
	for _, vg := range slices.Sorted(maps.Keys(f.Listings.Compared)) {
		err := f.Listings.Compared[vg]
		if errors.Is(err, vgread.ErrUnusual) || errors.Is(err, vgread.ErrBusy) {
			continue
		}
		if err != nil {
			result := unknown(err)
			result.expected = true // a fault of LVM or the storage has an alarm of its own
			return result
		}
		agreeing = append(agreeing, vg)
	}
	if len(agreeing) == 0 {
		return skip("each volume group is listed with lvs, or is being changed")
	}
	return pass("agrees with lvs in %s", join(agreeing, ", "))
}
