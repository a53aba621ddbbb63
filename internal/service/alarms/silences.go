package alarms

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"virtlvm/internal/api"
)

const maxSilences = 500 // keeps the document far below the size limit of a peer's response

var keyForm = regexp.MustCompile(`^[a-z-]+/[!-~]{1,900}$`)

// Silences answers api.RouteSilences.
func (s *Service) Silences() ([]api.Silence, error) {
	st, err := s.store.read()
	return st.silences(s.Now()), err
}

func (d document) silences(now time.Time) []api.Silence {
	all := []api.Silence{}
	for _, key := range d.Silences.keys() {
		if until := d.silenceOf(key, now); !until.IsZero() {
			all = append(all, api.Silence{Key: key, Until: until})
		}
	}
	return all
}

// Silence answers api.RouteSilence.
func (s *Service) Silence(ctx context.Context, q api.SilenceRequest) (api.Replication, error) {
	refuse := func(why string) error {
		return api.Errorf(api.KindBadRequest, "cannot silence %q: %s", q.Key, why)
	}
	switch {
	case !keyForm.MatchString(q.Key):
		return api.Replication{}, refuse("it is not the key of an alarm, such as host/host2; see 'virtlvm alarm list'")
	case q.Seconds < 1 || q.Seconds > int64(maxSilence/time.Second):
		return api.Replication{}, refuse("the duration must be between 1 second and 366 days")
	}
	return s.change(ctx, func(d *document, now time.Time) error {
		if len(d.silences(now)) >= maxSilences && d.silenceOf(q.Key, now).IsZero() {
			return refuse(fmt.Sprintf("%d alarms are silenced already; end some with 'virtlvm alarm unsilence KEY'", maxSilences))
		}
		d.Silences.put(q.Key, new(now.Add(time.Duration(q.Seconds)*time.Second).UTC()), s.Host, now)
		return nil
	})
}

// Unsilence answers api.RouteUnsilence.
func (s *Service) Unsilence(ctx context.Context, q api.UnsilenceRequest) (api.Replication, error) {
	return s.change(ctx, func(d *document, now time.Time) error {
		if d.silenceOf(q.Key, now).IsZero() {
			return api.Errorf(api.KindNotFound, "the alarm %q is not silenced; see 'virtlvm alarm list'", q.Key)
		}
		d.Silences.put(q.Key, nil, s.Host, now)
		return nil
	})
}

// silenceOf returns the end of the silence of a key, or the zero time.
func (d document) silenceOf(key string, now time.Time) time.Time {
	if until := d.Silences[key].Value; until != nil && until.After(now) {
		return *until
	}
	return time.Time{}
}

// silencedUntil returns the zero time for an alarm that is not silenced.
func (d document) silencedUntil(a api.Alarm, now time.Time) (until time.Time) {
	for _, key := range append([]string{a.Key}, a.FormerKeys...) {
		if end := d.silenceOf(key, now); end.After(until) {
			until = end
		}
	}
	return until
}

// outlastsSilence reports whether a silence of an alarm has ended since the alarm was announced.
func (d document) outlastsSilence(a api.Alarm, now time.Time) bool {
	return slices.ContainsFunc(append([]string{a.Key}, a.FormerKeys...), func(key string) bool {
		end := d.Silences[key].Changed
		if until := d.Silences[key].Value; until != nil {
			end = until.UnixNano()
		}
		return d.Announced[a.Key].Changed < end && end <= now.UnixNano()
	})
}
