package fakevirt

import (
	"hash/crc32"
	"math"
	"time"
)

const procAllStats = 344

// Types of a virTypedParameter.
const (
	typeUnsigned = 2
	typeULLong   = 4
	typeString   = 7
)

// Counter simulates a cumulative counter. Its rate per second varies around a mean below scale, in a pattern that
// depends on the name.
func Counter(name string, scale float64, now time.Time) int64 {
	seed := float64(crc32.ChecksumIEEE([]byte(name))%1000) / 1000
	t := float64(now.UnixMilli()%(24*time.Hour).Milliseconds()) / 1000
	slow, fast := 8+8*seed, 2+seed
	return int64(scale * (0.1 + 0.8*seed) * (t + 0.5*slow*(1+math.Sin(t/slow)) + 0.3*fast*(1+math.Sin(t/fast))))
}

// allStats reports a simulated load for one running guest. The counters name no image.
func (h *Host) allStats(args []byte) ([]byte, error) {
	name := firstString(args[4:]) // after the number of guests
	guests, err := h.List()
	var records []any
	for _, g := range guests {
		if g.State != "running" || g.Name != name {
			continue
		}
		counter := func(name string, scale float64) []byte {
			return xdr(name, typeULLong, hyper(Counter(name+g.Name, scale, time.Now())))
		}
		records = append(records, xdr(encodeDomain(g), 11,
			"block.count", typeULLong, hyper(1), "block.0.name", typeString, "vda",
			counter("block.0.rd.bytes", 8e6), counter("block.0.rd.reqs", 400), counter("block.0.rd.times", 2e8),
			counter("block.0.wr.bytes", 3e6), counter("block.0.wr.reqs", 200), counter("block.0.wr.times", 2e8),
			"net.count", typeULLong, hyper(1), counter("net.0.rx.bytes", 1e6), counter("net.0.tx.bytes", 2e6)))
	}
	return xdr(len(records), xdr(records...)), err
}
