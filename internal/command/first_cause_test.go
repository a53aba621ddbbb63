package command

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func TestFailureReportsItsFirstCause(t *testing.T) {
	const last = "not copied; the half-made destination is removed"
	full := errors.New("the metadata area is full")
	later := errors.New("the lock is lost")
	timeout := api.NewError(api.KindUnknown, "lvs timed out")
	for name, tt := range map[string]struct {
		start    error
		setbacks []error
		want     string
	}{
		"no retry":          {want: last},
		"start":             {start: full, want: full.Error()},
		"start and retries": {start: full, setbacks: []error{timeout, later}, want: full.Error() + "; the retry failed too: " + last},
		"after an open one": {start: timeout, setbacks: []error{timeout, full, later}, want: full.Error() + "; the retry failed too: " + last},
		"after a job":       {setbacks: []error{full, later}, want: last + "; an earlier attempt had failed: " + full.Error()},
	} {
		simulate(t, func(s *sim) {
			s.w.set(func(w *world) {
				w.startErr = tt.start
				w.setbacks = tt.setbacks
			})
			a := s.hosts["a"]
			c := a.run(copyOf("v1", ""))
			time.Sleep(time.Second)
			s.w.finish(false)
			assert.Equal(t, tt.want, a.until(c.ID, time.Hour, model.StateFailed).Error, name)
		}, "a")
	}
}

func TestFirstCauseKeepsItsRemedy(t *testing.T) {
	prune := api.Advise("virtlvm volume prune %s", "vg")
	full := api.Errorf(api.KindBadRequest, "vg is full; run %s", prune)
	simulate(t, func(s *sim) {
		s.w.set(func(w *world) {
			w.startErr = full
			w.setbacks = []error{errors.New("the lock is lost")}
		})
		a := s.hosts["a"]
		c := a.run(copyOf("v1", ""))
		time.Sleep(time.Second)
		s.w.finish(false)
		c = a.until(c.ID, time.Hour, model.StateFailed)
		assert.Equal(t, []string{full.Message, "the retry failed too: not copied; the half-made destination is removed"}, c.Summary)
		assert.Equal(t, []api.Remedy{prune}, c.Remedies)
	}, "a")
}

func TestResultOfAReleaseWithoutLinesStaysWhole(t *testing.T) {
	warnings := []api.Warning{{Code: api.WarnOther, Message: "it was slow"}}
	v, reported := resultOf(api.PeerReport{Outcome: "restored; run 'virtlvm list'; warning: it was slow", Warnings: warnings})
	assert.Equal(t, Verdict{Outcome: Done, Reason: "restored; run 'virtlvm list'"}, v)
	assert.Equal(t, warnings, reported)
}

func TestCancellationIsStatedOnce(t *testing.T) {
	for reason, want := range map[string]string{
		"":                                       "cancelled (by root)",
		"not copied":                             "cancelled (by root): not copied",
		"cannot copy: it was cancelled: by root": "cannot copy: it was cancelled: by root",
	} {
		assert.Equal(t, want, withCancellation(Failure("%s", reason), "by root").Reason)
	}
}

func TestSuccessForgetsItsSetbacks(t *testing.T) {
	simulate(t, func(s *sim) {
		s.w.set(func(w *world) { w.setbacks = []error{errors.New("the metadata area is full")} })
		a := s.hosts["a"]
		c := a.run(copyOf("v1", ""))
		time.Sleep(time.Second)
		s.w.finish(true)
		assert.Equal(t, "copied", a.until(c.ID, time.Hour, model.StateCompleted).Outcome)
	}, "a")
}
