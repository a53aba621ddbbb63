package rpc

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/digitalocean/go-libvirt"
	googleuuid "github.com/google/uuid"
	"golang.org/x/sync/singleflight"

	"virtlvm/internal/api"
)

// stalledLoadTimeout is how long an unanswered query prevents the next one.
const stalledLoadTimeout = 10 * time.Minute

// LoadMeter reads the counters of all running guests. It has at most one query in progress: a guest whose hook is
// waiting blocks the query, which then occupies one of libvirt's workers even after its client has disconnected.
type LoadMeter struct {
	virt     *Virt
	patience time.Duration
	flight   singleflight.Group
}

// LoadMeter returns a meter whose callers wait no longer than patience.
func (v *Virt) LoadMeter(patience time.Duration) *LoadMeter {
	o := v.o
	o.Timeout = stalledLoadTimeout
	return &LoadMeter{virt: &Virt{o}, patience: patience}
}

// Read returns the counters by UUID; callers must not modify them. It omits paused guests, so a migrating guest
// appears on only one host. It does not start a libvirt daemon that has been stopped.
func (m *LoadMeter) Read(ctx context.Context) (map[string]api.LoadCounters, error) {
	const what = "query the load of the guests"
	if !m.virt.serving() {
		return nil, api.NewError(api.KindUnreachable, "cannot "+what+": libvirt is not running")
	}
	answer := m.flight.DoChan("", func() (any, error) {
		began := time.Now()
		all, err := call(context.WithoutCancel(ctx), m.virt, what, readSockets, m.virt.guestCounters)
		if err == nil && time.Since(began) > m.patience { // the time of the sample is unknown
			return nil, explain(what, context.DeadlineExceeded)
		}
		return all, err
	})
	waiting, cancel := context.WithTimeout(ctx, m.patience)
	defer cancel()
	select {
	case a := <-answer:
		all, _ := a.Val.(map[string]api.LoadCounters)
		return all, a.Err
	case <-waiting.Done():
		return nil, explain(what, waiting.Err())
	}
}

// guestStats omits the block statistics of guests with a block pull.
func (v *Virt) guestStats(l *libvirt.Libvirt) (all []libvirt.DomainStatsRecord, _ error) {
	guests, _, err := l.ConnectListAllDomains(1, libvirt.ConnectListDomainsRunning)
	if err != nil {
		return nil, err
	}
	for _, dom := range guests {
		groups := libvirt.DomainStatsCPUTotal | libvirt.DomainStatsInterface
		if v.pulling(dom) == nil {
			groups |= libvirt.DomainStatsBlock
		}
		records, err := l.ConnectGetAllDomainStats([]libvirt.Domain{dom}, uint32(groups),
			uint32(libvirt.ConnectGetAllDomainsStatsRunning|libvirt.ConnectGetAllDomainsStatsNowait))
		if err != nil && !libvirt.IsNotFound(err) {
			return nil, err
		}
		all = append(all, records...)
	}
	return all, nil
}

func (v *Virt) guestCounters(l *libvirt.Libvirt) (map[string]api.LoadCounters, error) {
	records, err := v.guestStats(l)
	all := map[string]api.LoadCounters{}
	for _, r := range records {
		n, _ := parameters(r.Params)
		c := api.LoadCounters{
			Epoch: strconv.Itoa(int(r.Dom.ID)), Disk: transferred(n, "block", "rd", "wr"), Network: transferred(n, "net", "rx", "tx"),
		}
		if ns, known := n[libvirt.DomainStatsCPUTime]; known {
			ms := time.Duration(ns).Milliseconds()
			c.CPU = &ms
		}
		all[googleuuid.UUID(r.Dom.UUID).String()] = c
	}
	return all, err
}

// transferred sums the byte counters of a group of devices. It returns nil if none has any.
func transferred(n map[string]int64, group, in, out string) (sum *api.Traffic) {
	for i := range n[group+".count"] {
		if bytes, known := n[fmt.Sprintf("%s.%d.%s.bytes", group, i, in)]; known {
			if sum == nil {
				sum = &api.Traffic{}
			}
			sum.In += bytes
			sum.Out += n[fmt.Sprintf("%s.%d.%s.bytes", group, i, out)]
		}
	}
	return sum
}
