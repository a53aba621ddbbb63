package move

import "virtlvm/internal/command/shared/deps"

// The mirrors of a running guest run side by side, and beside the job that copies their backing images. They get equal shares
// of the limit rather than shares by size, because the mirror of a small disk must also outrun the guest's writes.

// jobBandwidth returns the limit of the job in MiB/s, or 0 for none.
func (p movePlan) jobBandwidth() int64 {
	if p.Bandwidth == 0 || !p.hasLiveDisks() {
		return p.Bandwidth
	}
	return max(1, p.Bandwidth/p.bandwidthShares())
}

// mirrorBandwidth returns the limit of each mirror in bytes per second, or 0 for none.
func (p movePlan) mirrorBandwidth() int64 { return p.Bandwidth * deps.Mebibyte / p.bandwidthShares() }

func (p movePlan) bandwidthShares() int64 {
	shares := int64(len(p.Disks))
	if p.Relocation != nil && len(p.Relocation.Images) > 0 {
		shares++
	}
	return shares
}
