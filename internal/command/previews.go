package command

import (
	"context"
	"sync"

	"virtlvm/internal/api"
)

// keptPreviews is the number of previews whose destinations a host remembers. A batch has one for each guest.
const keptPreviews = 4096

// previews remembers where the latest plans of this host send their guests. Placement follows the memory that is available at
// the moment, so among similar hosts the confirmed command would otherwise choose differently, and be refused. It is only a
// preference: the digest decides.
type previews struct {
	mu     sync.Mutex
	latest []preview // oldest first
}

type preview struct {
	digest string
	hosts  map[string]string // by the name of the guest
}

func (p *previews) keep(plan api.CommandPlan) {
	hosts := map[string]string{}
	for _, g := range plan.Guests {
		if g.To != "" {
			hosts[g.Guest] = g.To
		}
	}
	if len(hosts) == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = append(p.latest, preview{plan.Digest, hosts})
	if len(p.latest) > keptPreviews {
		p.latest = p.latest[1:]
	}
}

func (p *previews) hostsOf(digest string) map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, kept := range p.latest {
		if kept.digest == digest {
			return kept.hosts
		}
	}
	return nil
}

type shownKey struct{}

// ShownHost returns, in the Plan of a confirmed request, the host that the preview has named for a guest, or "".
func ShownHost(ctx context.Context, guest string) string {
	hosts, _ := ctx.Value(shownKey{}).(map[string]string)
	return hosts[guest]
}
