package server

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"time"

	"virtlvm/internal/api"
)

const (
	eventPause = 500 * time.Millisecond // between polls of the journal
	heartbeat  = 15 * time.Second
	eventBatch = 250
)

// follows reports whether r requests an event stream.
func follows(r *http.Request) bool {
	if r.URL.Path != api.RouteEvents || r.Method != http.MethodGet {
		return false
	}
	follow, err := boolean(r, "follow")
	return err == nil && follow
}

// events lists or streams transitions. They come from the journal, so a client can resume
// after the last event that it received.
func (s *Server) events(r *http.Request) (any, error) { return s.eventsFrom(r, s.Journal.Events) }

// eventSource is Journal.Events, or a part of it.
type eventSource func(ctx context.Context, after int64, limit int) ([]api.Event, error)

func (s *Server) eventsFrom(r *http.Request, source eventSource) (any, error) {
	if _, err := boolean(r, "follow"); err != nil {
		return nil, err
	}
	after, err := number(r, "after", -1, math.MaxInt64)
	if last := r.Header.Get("Last-Event-ID"); err == nil && last != "" {
		after, err = parseNumber("Last-Event-ID", last, math.MaxInt64)
	}
	if err != nil {
		return nil, err
	}
	if follows(r) {
		return s.openStream(r, source, after)
	}
	limit, err := number(r, "limit", defaultLimit, maxLimit)
	if err != nil {
		return nil, err
	}
	return source(r.Context(), after, int(limit))
}

func (s *Server) openStream(r *http.Request, source eventSource, after int64) (any, error) {
	limit, err := number(r, "limit", math.MaxInt64, maxLimit)
	if err != nil {
		return nil, err
	}
	if after < 0 { // only future events
		newest, err := s.Journal.Events(r.Context(), -1, 1)
		if err != nil {
			return nil, err
		}
		after = 0
		for _, e := range newest {
			after = e.ID
		}
	}
	release := func() {}
	if c := callerOf(r.Context()); c.limits != nil {
		if release, err = c.limits.streams.acquire(c.uid); err != nil {
			return nil, err
		}
	}
	return stream(func(w http.ResponseWriter) {
		defer release()
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set("Cache-Control", "no-store")
		if err := s.streamEvents(r.Context(), w, source, after, limit); err != nil {
			s.Log.Debug("event stream failed", "err", err)
		}
	}), nil
}

func (s *Server) streamEvents(ctx context.Context, w http.ResponseWriter, source eventSource, after, remaining int64) error {
	var written time.Time
	for {
		batch, err := source(ctx, after, int(min(eventBatch, remaining)))
		if err != nil {
			return err
		}
		var text []byte
		for _, e := range batch {
			data, err := json.Marshal(e)
			if err != nil {
				return err
			}
			text = fmt.Appendf(text, "id: %d\ndata: %s\n\n", e.ID, data)
			after = e.ID
			remaining--
		}
		if len(text) == 0 && time.Since(written) >= heartbeat {
			text = []byte(":\n\n")
		}
		if len(text) > 0 {
			if err := write(w, text); err != nil || remaining == 0 {
				return err
			}
			written = time.Now()
		}
		pause := eventPause
		if len(batch) == eventBatch {
			pause = 0
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		case <-s.stopping:
			return nil
		}
	}
}
