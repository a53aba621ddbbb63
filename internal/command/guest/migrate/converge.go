package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/config"
	"virtlvm/internal/libvirt/rpc"
)

// A busy guest first gets a longer downtime. QEMU can throttle only if that was enabled at the start, and tightens the
// throttle at every second pass. It therefore begins at 1%, so that the guest feels it only after the last downtime step.
const (
	initialDowntime = 300 * time.Millisecond // QEMU's default
	downtimeSteps   = 3
	fullThrottle    = 99 // percent
	// A migration is aborted after this many passes without progress at full throttle, or in a row.
	throttledPasses, stalledPasses = 5, 40
	silenceLimit                   = 150 * time.Second
)

// convergence follows the progress of one migration. It is kept in a file, so that a restarted daemon continues.
type convergence struct {
	Version   int           `json:"version"`
	Pass      int64         `json:"pass"`
	Best      time.Duration `json:"best"` // the lowest expected downtime
	Stalled   int           `json:"stalled"`
	Throttled int           `json:"throttled"`
	Step      int           `json:"step"`
	Throttle  int64         `json:"throttle"`
	Sent      int64         `json:"sent"`
	SentAt    time.Duration `json:"sent_at"` // since the start
	Aborted   string        `json:"aborted,omitempty"`
}

// observe adds the statistics of a running migration.
func (s *convergence) observe(j rpc.Job, limit time.Duration) {
	if j.Done != s.Sent || j.Done == 0 { // the hooks have their own deadlines
		s.Sent, s.SentAt = j.Done, j.Elapsed
	} else if j.Elapsed-s.SentAt >= silenceLimit {
		s.Aborted = fmt.Sprintf("no data was transferred for %s; check the network and the destination", config.Short(silenceLimit))
	}
	if s.Throttle = max(s.Throttle, j.Throttle); j.Iteration <= max(s.Pass, 1) {
		return
	}
	first := s.Pass == 0
	if s.Pass = j.Iteration; first || j.Downtime < s.Best/20*19 {
		s.Best, s.Stalled, s.Throttled = j.Downtime, 0, 0
		return
	}
	s.Stalled, s.Step = s.Stalled+1, min(s.Step+1, downtimeSteps)
	if j.Throttle >= fullThrottle {
		s.Throttled++
	}
	if s.Throttled >= throttledPasses || s.Stalled >= stalledPasses {
		s.Aborted = fmt.Sprintf("the guest changes memory too fast: after %d passes and %d%% throttling it needs a pause of about %s, but the limit is %s; raise --max-downtime or the bandwidth",
			j.Iteration, s.Throttle, j.Downtime, limit)
	}
}

// downtime returns the pause that the guest is allowed now. Each step is twice as large as the one before.
func (s *convergence) downtime(limit time.Duration) time.Duration {
	return min(limit, initialDowntime+(limit-initialDowntime)*(1<<s.Step-1)/(1<<downtimeSteps-1))
}

func (k Migration) maxDowntime(p MigrationPlan) time.Duration {
	return cmp.Or(time.Duration(p.MaxDowntime)*time.Millisecond, k.MigrationSettings().MaxDowntime)
}

const convergenceFile = "convergence.json"

func (k Migration) convergence(c command.Command) convergence {
	s := convergence{Version: 1}
	text, _ := os.ReadFile(k.JobFile(c.Key, convergenceFile)) //nolint:errcheck // it is absent at first
	_ = json.Unmarshal(text, &s)                              //nolint:errcheck // without it, the steps begin again
	return s
}

// Tend implements command.Tender.
func (k Migration) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p MigrationPlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	return k.Converge(ctx, c, p)
}

// Converge raises the downtime of a running migration that has stalled, and aborts one that cannot complete.
func (k Migration) Converge(ctx context.Context, c command.Command, p MigrationPlan) (err error) {
	if p.Offline {
		return nil
	}
	j, _ := k.Virt.JobStats(ctx, p.UUID) //nolint:errcheck // libvirt does not respond during a hook
	if !j.Active || j.Backup || j.Elapsed == 0 {
		return nil
	}
	s, limit := k.convergence(c), k.maxDowntime(p)
	step := s.Step
	if s.observe(j, limit); s.Step > step {
		if err = k.Virt.SetMaxDowntime(ctx, p.UUID, s.downtime(limit)); err != nil {
			s.Step = step
		}
	}
	text, _ := json.Marshal(s) // numbers and a string
	err = errors.Join(err, os.WriteFile(k.JobFile(c.Key, convergenceFile), text, 0o600))
	if s.Aborted != "" {
		err = errors.Join(err, k.Jobs.Stop(ctx, c.Key))
	}
	return err
}
