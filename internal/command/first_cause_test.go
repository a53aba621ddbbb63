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
