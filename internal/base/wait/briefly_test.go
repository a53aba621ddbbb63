package wait

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestBrieflyWaitsForEachObstacle(t *testing.T) {
	for name, tt := range map[string]struct {
		each, until time.Duration // how long one obstacle lasts, and all of them
		waits       time.Duration
		passes      bool
	}{
		"none":           {each: time.Hour, passes: true},
		"a brief one":    {each: time.Hour, until: 10 * time.Second, waits: 10 * time.Second, passes: true},
		"a long one":     {each: time.Hour, until: time.Hour, waits: Patience},
		"a queue":        {each: 10 * time.Second, until: time.Minute, waits: time.Minute, passes: true},
		"an endless one": {each: 10 * time.Second, until: time.Hour, waits: TotalPatience},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := Briefly(t.Context(), "it", func() (string, error) {
					if time.Since(began) >= tt.until {
						return "", nil
					}
					return fmt.Sprint(time.Since(began) / tt.each), errors.New("held")
				})
				assert.Equal(t, tt.passes, err == nil)
				assert.InDelta(t, tt.waits.Seconds(), time.Since(began).Seconds(), 2)
			})
		})
	}
}

func TestBrieflyDoesNotRepeatAFailure(t *testing.T) {
	failure := errors.New("damaged")
	tries := 0
	err := Briefly(t.Context(), "it", func() (string, error) {
		tries++
		return "", failure
	})
	assert.ErrorIs(t, err, failure)
	assert.Equal(t, 1, tries)
}
