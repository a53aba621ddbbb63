package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/client"
)

// cluster sends requests to the first of its hosts that answers. It is safe for concurrent use.
type cluster struct {
	hosts []host
	// notes is the directory of the creations that are in progress.
	notes string

	mu      sync.Mutex
	current int             // the host that has answered last
	claimed map[string]bool // the creations of this run
	planned map[string]bool // the volumes of this plan, which may not exist yet
}

type host struct {
	name string
	*client.Client
}

func newCluster(names []string, notes string) (*cluster, error) {
	c := &cluster{notes: notes, claimed: map[string]bool{}, planned: map[string]bool{}}
	for _, name := range names {
		target, err := api.ParseTarget(name)
		if err != nil {
			return nil, err
		}
		conn, _ := client.Reach(target) // ssh ends with this process
		c.hosts = append(c.hosts, host{name, conn})
	}
	if len(names) == 0 {
		c.hosts = []host{{"", client.New(client.Options{Socket: os.Getenv("VIRTLVM_SOCKET")})}}
	}
	return c, nil
}

// requestTimeout allows for a lock operation, as in the CLI.
const requestTimeout = 3 * time.Minute

// isAnswer reports whether another host would return the same error.
func isAnswer(err error) bool {
	kinds := []api.Kind{api.KindBadRequest, api.KindNotFound, api.KindOutOfScope, api.KindHeld, api.KindInUse, api.KindUnsupported}
	return err == nil || slices.Contains(kinds, api.KindOf(err))
}

// ask sends a request that changes nothing.
func ask[T any](ctx context.Context, c *cluster, request func(host, context.Context) (T, error)) (answer T, _ error) {
	c.mu.Lock()
	first := c.current
	c.mu.Unlock()
	var failures []error
	for n := range c.hosts {
		i := (first + n) % len(c.hosts)
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		answer, err := request(c.hosts[i], limited)
		if cancel(); isAnswer(err) {
			c.mu.Lock()
			c.current = i
			c.mu.Unlock()
			return answer, err
		}
		failures = append(failures, err)
	}
	return answer, errors.Join(failures...)
}

// askAbout is ask for a request that names an object.
func askAbout[T any](ctx context.Context, c *cluster, name string, request func(host, context.Context, string) (T, error)) (T, error) {
	return ask(ctx, c, func(h host, ctx context.Context) (T, error) { return request(h, ctx, name) })
}

// usableHost returns a host that answers, and whose release knows everything that the provider sends.
func (c *cluster) usableHost(ctx context.Context) (host, error) {
	return ask(ctx, c, func(h host, ctx context.Context) (host, error) {
		v, err := h.Version(ctx)
		if err == nil && !v.Has(api.FeatureTags) {
			err = fmt.Errorf("virtlvm %s on %s is too old for this provider; upgrade it", v.Version, v.Host)
		}
		return h, err
	})
}

func newRequest(kind string, args any) api.CommandRequest {
	doc, _ := json.Marshal(args) // plain data
	return api.CommandRequest{Kind: kind, Args: doc}
}

// probe returns the reason for which a command is refused whatever else the plan changes before it.
func (c *cluster) probe(ctx context.Context, kind string, args any) error {
	if _, err := c.usableHost(ctx); err != nil {
		return err
	}
	_, err := ask(ctx, c, func(h host, ctx context.Context) (api.CommandPlan, error) { return h.Plan(ctx, newRequest(kind, args)) })
	if kind := api.KindOf(err); kind == api.KindInUse || kind == api.KindHeld {
		return nil
	}
	return err
}

// run submits a command for a guest or volume, and waits for its end. It waits for other commands that work on that object.
func (c *cluster) run(ctx context.Context, kind, object string, args any) error {
	const patience = 30 * time.Minute
	for began := time.Now(); ; {
		h, err := c.usableHost(ctx)
		if err != nil {
			return err
		}
		busy := h.worksOn(ctx, object)
		command, err := h.Run(ctx, newRequest(kind, args))
		if err == nil {
			_, err = h.await(ctx, command)
			return err
		}
		if api.KindOf(err) != api.KindInUse || !busy && !h.worksOn(ctx, object) {
			return err
		}
		for h.worksOn(ctx, object) {
			if time.Since(began) > patience || !wait.Sleep(ctx, 2*time.Second) {
				return err
			}
		}
	}
}

func (h host) worksOn(ctx context.Context, object string) bool {
	hosts, _ := h.LatestCommands(ctx) // then the refusal stands
	return slices.ContainsFunc(hosts, func(of api.HostCommands) bool {
		return slices.ContainsFunc(of.Commands, func(c api.Command) bool { return c.Finished.IsZero() && slices.Contains(c.Targets, object) })
	})
}

// await returns a command that has ended, and its failure. It allows for a restart of the daemon.
func (h host) await(ctx context.Context, c api.Command) (api.Command, error) {
	const reconnectTimeout = 2 * time.Minute
	unknown := func(why any) error {
		return api.Errorf(api.KindUnknown, "the result of %s (command %d on %s) is unknown: %v; apply again", c.Kind, c.ID, c.Origin, why)
	}
	for answered := time.Now(); c.Finished.IsZero(); {
		if c.State == string(model.StateReconcileSkip) {
			return c, unknown(c.Why + "; use 'virtlvm command resolve'")
		}
		now, err := h.AwaitCommand(ctx, c.ID)
		if err == nil {
			c, answered = now, time.Now()
		} else if isAnswer(err) || time.Since(answered) > reconnectTimeout || !wait.Sleep(ctx, time.Second) {
			return c, unknown(err)
		}
	}
	for _, w := range c.Warnings {
		api.Warn(ctx, w.Code, w.Host, "%s", w.Message)
	}
	if c.Error != "" {
		reason, _ := api.SplitWarnings(c.Error, c.Warnings)
		return c, errors.New(reason)
	}
	return c, nil
}
