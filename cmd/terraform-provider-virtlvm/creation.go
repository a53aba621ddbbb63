package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// note is the file that lets a later run resume a creation that the state lacks: a killed OpenTofu also loses the results of its
// last seconds. It has the idempotency key, so the daemon itself proves that an existing object is the one that was created.
type note struct {
	Version int    `json:"version"`
	Host    string `json:"host"`
	Key     string `json:"key"`
}

const noteVersion = 1

func (c *cluster) noteFile(id string) string {
	return filepath.Join(c.notes, fmt.Sprintf("%x.json", sha256.Sum256(fmt.Append(nil, id, c.names()))))
}

// forget removes the note of a guest or volume that is in the state, so that no other resource takes it over.
func (c *cluster) forget(kind, name string) {
	_ = os.Remove(c.noteFile(kind + " " + name)) // there may be none
}

// create runs a command that creates the object with a name, and returns its UUID. current returns the UUID that the object
// has now, or "".
func (c *cluster) create(ctx context.Context, req api.CommandRequest, name string, current func() (string, error)) (uuid string, _ error) {
	id := strings.Split(req.Kind, ".")[0] + " " + name
	if !c.claim(id) {
		return "", fmt.Errorf("two resources would create %s; give them different names", id)
	}
	file := c.noteFile(id)
	earlier, failure := c.resume(ctx, req, file)
	switch now, err := current(); {
	case err != nil:
		return "", err
	case now != "" && now == earlier:
		return now, nil
	case now != "":
		return "", errors.Join(fmt.Errorf("%s already exists; import it, or choose another name", id), failure)
	}
	h, err := c.usableHost(ctx)
	if err != nil {
		return "", err
	}
	n := note{noteVersion, h.name, rand.Text()}
	if err := n.write(file); err != nil {
		api.Warn(ctx, api.WarnOther, "", "after an interruption, %s would have to be imported: %v", id, err)
	}
	return h.create(ctx, req, n.Key)
}

func (c *cluster) claim(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.claimed[id]
	c.claimed[id] = true
	return !taken
}

func (c *cluster) names() (names []string) {
	for _, h := range c.hosts {
		names = append(names, h.name)
	}
	return names
}

// resume repeats the request of a note, if there is one, and returns the UUID of what that has created.
func (c *cluster) resume(ctx context.Context, req api.CommandRequest, file string) (uuid string, _ error) {
	var n note
	text, err := os.ReadFile(filepath.Clean(file))
	if err != nil || json.Unmarshal(text, &n) != nil || n.Version != noteVersion {
		return "", nil //nolint:nilerr // there is nothing to resume
	}
	if i := slices.Index(c.names(), n.Host); i >= 0 {
		return c.hosts[i].create(ctx, req, n.Key)
	}
	return "", nil
}

func (n note) write(file string) error {
	text, _ := json.Marshal(n) // plain data
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, text, 0o600))
}

func (h host) create(ctx context.Context, req api.CommandRequest, key string) (uuid string, _ error) {
	c, err := h.RunWithKey(ctx, req, key)
	if err == nil {
		c, err = h.await(ctx, c)
	}
	var result struct{ UUID string }
	if _ = json.Unmarshal(c.Answer, &result); err == nil && result.UUID == "" {
		err = fmt.Errorf("%s has succeeded, but has not reported what it has created; import that", c.Kind)
	}
	return result.UUID, err
}
