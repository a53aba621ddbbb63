package command

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"

	"virtlvm/internal/api"
)

// Request accepts a command. It returns after the commit and, for a remote executor, after the
// first attempt to deliver it. A repeated idempotency key returns the existing command.
func (m *Manager) Request(ctx context.Context, req api.CommandRequest, by string) (api.Command, error) {
	ctx = redact(ctx, &req)
	m.reserve(ctx, req.Kind)
	if req.IdempotencyKey == "" {
		return m.submit(ctx, req, by, "")
	}
	digest, err := requestDigest(req)
	if err != nil {
		return api.Command{}, api.NewError(api.KindBadRequest, "invalid args: "+err.Error())
	}
	// Without the lock, a concurrent retry could fail in planning because of the first attempt's effects.
	unlock, err := m.submissions.lock(ctx, req.IdempotencyKey)
	if err != nil {
		return api.Command{}, err
	}
	defer unlock()
	e, found, err := m.Journal.EntryByKey(ctx, req.IdempotencyKey)
	switch {
	case err != nil:
		return api.Command{}, err
	case !found:
		return m.submit(ctx, req, by, digest)
	case e.RequestDigest != digest:
		return api.Command{}, api.Errorf(api.KindKeyReused,
			"this %s was already used for a different request, command %d (%s); use a new key for each command", api.HeaderIdempotencyKey, e.ID, e.Kind)
	}
	return m.View(ctx, e.ID, false)
}

// Submitted returns the command that was accepted with an idempotency key, if there is one.
func (m *Manager) Submitted(ctx context.Context, key string) (c api.Command, found bool, err error) {
	e, found, err := m.Journal.EntryByKey(ctx, key)
	if err == nil && found {
		c, err = m.View(ctx, e.ID, false)
	}
	return c, found, err
}

// requestDigest identifies a request regardless of white space and the order of fields. Digests
// are stored, so new fields of the request must be omitted from its JSON when they are unset.
func requestDigest(req api.CommandRequest) (string, error) {
	data, err := json.Marshal(req)
	if err != nil {
		return "", err
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.UseNumber()
	var fields any
	if err := dec.Decode(&fields); err != nil {
		return "", err
	}
	data, err = json.Marshal(fields)
	return fmt.Sprintf("%x", sha256.Sum256(data)), err
}

// keyLocks serializes the submissions that share an idempotency key.
type keyLocks struct {
	held sync.Map // key to a channel that is closed on unlock
}

func (k *keyLocks) lock(ctx context.Context, key string) (unlock func(), err error) {
	done := make(chan struct{})
	for {
		other, busy := k.held.LoadOrStore(key, done)
		if !busy {
			return func() {
				k.held.Delete(key)
				close(done)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, api.NewError(api.KindUnknown, "a submission with the same key is still in progress; try again")
		}
	}
}
