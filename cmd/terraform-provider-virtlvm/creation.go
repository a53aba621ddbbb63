package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"virtlvm/internal/api"
)

// create runs a command that creates an object such as "guest web1", and returns its UUID. current returns the UUID that the
// object has now, or "".
func (c *cluster) create(ctx context.Context, req api.CommandRequest, object string, current func() (string, error)) (string, error) {
	if err := c.claimCreation(object); err != nil {
		return "", err
	}
	earlier, failure := c.resume(ctx, req, object)
	uuid, err := current()
	switch {
	case err != nil:
		return "", err
	case uuid == "":
		if uuid, err = c.begin(ctx, req, object); err != nil {
			return "", err
		}
	case uuid != earlier:
		return "", errors.Join(errTaken(object), failure)
	}
	c.notes.reported.Store(object, true)
	return uuid, nil
}

func (c *cluster) claimCreation(object string) error {
	if _, taken := c.claims.LoadOrStore(object, true); taken {
		return fmt.Errorf("two resources would create %s; give them different names", object)
	}
	return nil
}

func errTaken(object string) error {
	return fmt.Errorf("%s already exists; import it, or choose another name", object)
}

// planTaken is for the planned creation of an object whose name is in use. OpenTofu does not say whether that is a tainted
// object of the same resource, so only the replacement of another one is certain to fail.
func (c *cluster) planTaken(ctx context.Context, object string, replacesAnother bool) error {
	if replacesAnother {
		return errTaken(object)
	}
	if _, interrupted := c.notes.read(ctx, object); !interrupted {
		warn(ctx, "%s already exists; unless this plan destroys it first, import it or choose another name", object)
	}
	return nil
}

func (c *cluster) begin(ctx context.Context, req api.CommandRequest, object string) (uuid string, _ error) {
	h, err := c.usableHost(ctx)
	if err != nil {
		return "", err
	}
	n := note{noteVersion, h.Name, rand.Text()}
	c.notes.write(ctx, object, n)
	return createOn(ctx, h, req, n.Key)
}

// resume repeats the request of a note, if there is one, and returns the UUID of what that has created.
func (c *cluster) resume(ctx context.Context, req api.CommandRequest, object string) (uuid string, _ error) {
	n, found := c.notes.read(ctx, object)
	for _, h := range c.conn.Hosts {
		if found && h.Name == n.Host {
			return createOn(ctx, h, req, n.Key)
		}
	}
	return "", nil
}

func createOn(ctx context.Context, h host, req api.CommandRequest, key string) (uuid string, _ error) {
	c, err := h.RunWithKey(ctx, req, key)
	if err == nil {
		c, err = await(ctx, h, c)
	}
	if err != nil {
		return "", err
	}
	var result struct{ UUID string }
	if err := json.Unmarshal(c.Answer, &result); err != nil || result.UUID == "" {
		return "", errors.Join(fmt.Errorf("%s has succeeded, but has not reported what it has created; import that", c.Kind), err)
	}
	return result.UUID, nil
}
