package thin

import (
	"time"

	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/storage"
)

const mebibyte = 1 << 20

// gauge computes when and how far one volume is extended. It does no I/O. Sizes are in bytes.
type gauge struct {
	size      int64 // of the device
	virtual   int64 // data that the image can contain
	snapshots int64 // internal ones
	memory    int64 // of the guest; an internal snapshot stores it in the image
	step      int64 // the minimum extension
	vgFree    int64 // in the VG, at its latest listing
	jobTarget bool  // a full target fails its job instead of pausing it
	expected  int64 // data that the job is going to copy

	end     int64         // of the allocated part of the image; beyond size after ENOSPC
	initial int64         // end, when monitoring began
	latency time.Duration // of recent extensions
	samples []sample      // oldest first
}

type sample struct {
	at  time.Time
	end int64
}

// describe takes over what the header of the image says.
func (g *gauge) describe(h storage.Header) {
	g.virtual = h.Size
	g.snapshots = int64(h.Snapshots)
	if h.External { // the volume contains only metadata
		g.virtual /= 4096
	}
}

// window is the period over which growth is measured.
func (g *gauge) window() time.Duration { return max(4*time.Second, 2*g.latency) }

// record adds an observation of the image's end, which never moves back.
func (g *gauge) record(now time.Time, end int64) {
	if g.end == 0 {
		g.initial, g.samples = end, nil
	}
	g.end = max(g.end, end)
	g.samples = append(g.samples, sample{now, g.end})
	for len(g.samples) > 2 && now.Sub(g.samples[1].at) >= g.window() {
		g.samples = g.samples[1:]
	}
}

// recent returns the growth within the window. It is not extrapolated, so a short burst reserves little space.
func (g *gauge) recent() int64 {
	if len(g.samples) < 2 {
		return 0
	}
	return g.end - g.samples[0].end
}

// full returns the size of the completely written image, without fragmentation.
func (g *gauge) full() int64 {
	return min(g.virtual+g.virtual/4096+mebibyte, 1<<60/(1+g.snapshots)) * (1 + g.snapshots)
}

// limit bounds the volume. Discards fragment an image, and bitmaps and saved memory add to it.
func (g *gauge) limit() int64 { return 2*g.full() + (1+g.snapshots)*g.memory + 2*g.step }

// sufficient reports whether ordinary writes cannot fill the volume, so that an extension is only a precaution.
func (g *gauge) sufficient() bool { return g.size >= g.full() && g.end <= g.full() }

// ahead returns the space for the writes of the next windows, as far as the image can still grow.
func (g *gauge) ahead(windows float64) int64 {
	n := int64(windows * float64(g.recent()))
	if g.jobTarget {
		n *= 2
	}
	if g.end <= g.full() {
		return min(n, g.full()-g.end)
	}
	return min(n, g.virtual/4)
}

// headroom returns the least free space for an image that is being written. It must last for one extension when a burst
// begins. The step of a small disk is only a few requests.
func (g *gauge) headroom() int64 {
	burst := min(g.virtual/64, 3<<30, g.vgFree/32, g.full()-g.end)
	return max(g.idleHeadroom(), min(16*mebibyte, g.virtual/2), burst)
}

// idleHeadroom is less than the step, which is the free space of a new thin volume.
func (g *gauge) idleHeadroom() int64 { return g.step / 4 * 3 }

// threshold returns the offset beyond which a write calls for an extension.
func (g *gauge) threshold() int64 {
	const idleWrites = 2 * mebibyte
	return min(g.size-g.idleHeadroom(), max(g.size-max(g.headroom(), g.ahead(2)), g.initial+idleWrites))
}

// low reports whether the volume has to be extended.
func (g *gauge) low() bool { return g.end > g.threshold() || g.size < min(g.expected, g.virtual) }

// target returns the size after the next extension, with room for extra bytes. It is the current size at the limit.
func (g *gauge) target(extra int64) int64 {
	if g.end > g.limit() {
		return g.size
	}
	step := max(g.step, capacity.Stride(g.size, g.full(), g.vgFree))
	return max(g.size, min(g.limit(), extra+max(g.size+step, max(g.end, min(g.expected, g.virtual))+g.headroom(), g.end+g.ahead(2.5))))
}
