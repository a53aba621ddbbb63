package monitor

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// hangPatience is how long libvirt or a QEMU may be silent. It exceeds a restart of libvirt and the failover of a SAN path.
const hangPatience = 45 * time.Second

// hangs reports a libvirt or a QEMU that exists, but does not answer. Neither is killed, because its storage may only be slow.
type hangs struct {
	Guests
	silent lasting
	inJob  lasting // by UUID
}

func (h *hangs) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	now, err := h.Recent()
	if err != nil || len(now.ByUUID) == 0 { // an idle libvirt may exit
		h.silent = nil
		h.inJob = nil
		return nil, err
	}
	var probed []string
	for uuid, g := range now.ByUUID {
		if hasStarted(g) {
			probed = append(probed, uuid)
		}
	}
	began := h.Uptime()
	waits, err := h.Libvirt.Unanswered(ctx, probed)
	if err != nil {
		return h.judgeLibvirt(err, began)
	}
	h.silent = nil
	for uuid, wait := range h.timeJobs(waits, began) {
		if wait > hangPatience {
			all = append(all, alarm.Hung.Raise(alarm.About{Guest: now.ByUUID[uuid].Name}))
		}
	}
	return all, nil
}

// timeJobs replaces rpc.InJob by the time since which every pass has found libvirt waiting.
func (h *hangs) timeJobs(waits map[string]time.Duration, now time.Duration) map[string]time.Duration {
	var waiting []string
	for uuid, wait := range waits {
		if wait == rpc.InJob {
			waiting = append(waiting, uuid)
		}
	}
	h.inJob = h.inJob.keep(now, waiting...)
	for uuid, since := range h.inJob {
		waits[uuid] = now - since
	}
	return waits
}

func (h *hangs) judgeLibvirt(err error, asked time.Duration) ([]*alarm.Problem, error) {
	if api.KindOf(err) == api.KindBusy {
		return nil, err
	}
	h.silent = h.silent.keep(asked, h.Host)
	if h.Uptime()-h.silent[h.Host] < hangPatience {
		return nil, err
	}
	return []*alarm.Problem{alarm.LibvirtSilent.If(err, alarm.About{})}, nil
}

// hasStarted excludes the jobs that launch a QEMU. They wait for hooks, and have their own alarms.
func hasStarted(g running.Guest) bool {
	if g.Alive != running.Alive || isTest(g.Name) {
		return false
	}
	return g.Job.Async != running.JobStart && g.Job.Async != running.JobIn
}
