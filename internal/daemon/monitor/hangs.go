package monitor

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// hangPatience is how long libvirt or a QEMU may be silent. It exceeds a restart of libvirt and the failover of a SAN path.
const hangPatience = 45 * time.Second

// hangs reports a libvirt or a QEMU that exists, but does not answer. Neither is killed, because its storage may only be slow.
type hangs struct {
	Guests
	silent lasting
}

func (h *hangs) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	now, err := h.Recent()
	if err != nil || len(now.ByUUID) == 0 { // an idle libvirt may exit
		h.silent = nil
		return nil, err
	}
	var probed []string
	for uuid, g := range now.ByUUID {
		if answersPromptly(g) {
			probed = append(probed, uuid)
		}
	}
	began := h.Uptime()
	waits, err := h.Libvirt.Unanswered(ctx, probed)
	if err != nil {
		return h.judgeLibvirt(err, began)
	}
	h.silent = nil
	for uuid, wait := range waits {
		if wait > hangPatience {
			all = append(all, alarm.Hung.Raise(alarm.About{Guest: now.ByUUID[uuid].Name}))
		}
	}
	return all, nil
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

// answersPromptly excludes the jobs that permit no query, or whose own calls to QEMU can take long.
func answersPromptly(g running.Guest) bool {
	if g.Alive != running.Alive || isTest(g.Name) {
		return false
	}
	return g.Job.Async == "none" || g.Job.Async == domain.JobBackup || g.Job.Async == "migration out"
}
