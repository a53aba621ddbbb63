package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/client"
)

// cluster is the connection of one run of OpenTofu, and what its resources know of each other. It is safe for concurrent use.
type cluster struct {
	conn   *client.Cluster
	notes  *notes
	survey survey

	planned sync.Map // the ID of each virtlvm_volume in the plan, to its plannedVolume
	priors  sync.Map // the type and ID of each existing resource in the plan, to its predecessor
	claims  sync.Map // what only one resource can have, to that resource

	attaching sync.Mutex   // held from the check that a volume is unused until it is attached
	assigning sync.Mutex   // held from the check of the owner of a disk until it has another
	releasing atomic.Int32 // the number of guests that are about to detach a volume
}

func newCluster(conn *client.Cluster, notes *notes) *cluster {
	return &cluster{conn: conn, notes: notes, survey: survey{display: rand.Text()}}
}

type host = client.Host

// ask sends a request that changes nothing.
func ask[T any](ctx context.Context, c *cluster, request func(host, context.Context) (T, error)) (T, error) {
	if c.survey.isShared() {
		ctx = client.InDisplay(ctx, c.survey.display)
	}
	return client.Ask(ctx, c.conn, request)
}

// askAbout is ask for a request that names an object.
func askAbout[T any](ctx context.Context, c *cluster, name string, request func(host, context.Context, string) (T, error)) (T, error) {
	return ask(ctx, c, func(h host, ctx context.Context) (T, error) { return request(h, ctx, name) })
}

// usableHost returns a host that answers, and whose release is supported.
func (c *cluster) usableHost(ctx context.Context) (host, error) {
	return ask(ctx, c, func(h host, ctx context.Context) (host, error) {
		v, err := h.Version(ctx)
		if err != nil {
			return h, err
		}
		return h, v.CheckRelease(v.Host)
	})
}

func newRequest(kind string, args any) api.CommandRequest {
	return api.CommandRequest{Kind: kind, Args: encode(args)}
}

// preview returns what a command would do now.
func (c *cluster) preview(ctx context.Context, kind string, args any) (api.CommandPlan, error) {
	return askAbout(ctx, c, kind, func(h host, ctx context.Context, kind string) (api.CommandPlan, error) {
		return h.Plan(ctx, newRequest(kind, args))
	})
}

// probe returns the reason for which a command is refused whatever else the plan changes before it.
func (c *cluster) probe(ctx context.Context, kind string, args any) error {
	_, err := c.preview(ctx, kind, args)
	if inUse(err) {
		return nil
	}
	return err
}

func inUse(err error) bool {
	return api.KindOf(err) == api.KindInUse || api.KindOf(err) == api.KindHeld
}

// run is submit for a command whose result is not needed.
func (c *cluster) run(ctx context.Context, kind, object string, args any) error {
	_, err := c.submit(ctx, kind, object, args)
	return err
}

// submit runs a command for a guest or volume, and waits for its end. It waits for other commands that work on that object.
func (c *cluster) submit(ctx context.Context, kind, object string, args any) (api.Command, error) {
	const patience = 30 * time.Minute
	for began := time.Now(); ; {
		h, err := c.usableHost(ctx)
		if err != nil {
			return api.Command{}, err
		}
		busy := worksOn(ctx, h, object)
		command, err := h.Run(ctx, newRequest(kind, args))
		if err == nil {
			return await(ctx, h, command)
		}
		if api.KindOf(err) != api.KindInUse || !busy && !worksOn(ctx, h, object) {
			return command, err
		}
		for worksOn(ctx, h, object) {
			if time.Since(began) > patience || !wait.Sleep(ctx, 2*time.Second) {
				return command, err
			}
		}
	}
}

func worksOn(ctx context.Context, h host, object string) bool {
	hosts, err := h.LatestCommands(ctx)
	if err != nil {
		warn(ctx, "cannot wait for other commands that work on %s: %v", object, err)
		return false
	}
	return slices.ContainsFunc(hosts, func(of api.HostCommands) bool {
		return slices.ContainsFunc(of.Commands, func(c api.Command) bool { return c.Finished.IsZero() && slices.Contains(c.Targets, object) })
	})
}

func warn(ctx context.Context, format string, args ...any) {
	api.Warn(ctx, api.WarnOther, "", format, args...)
}

// await returns a command that has ended, and its failure. It allows for a restart of the daemon.
func await(ctx context.Context, h host, c api.Command) (api.Command, error) {
	const reconnectTimeout = 2 * time.Minute
	unknown := func(why any) error {
		return api.Errorf(api.KindUnknown, "the result of %s (command %d on %s) is unknown: %v; apply again", c.Kind, c.ID, c.Origin, why)
	}
	for answered := time.Now(); c.Finished.IsZero(); {
		if c.State == string(model.StateReconcileSkip) {
			return c, unknown(fmt.Sprintf("%s; see %s", c.Why, api.Advise("virtlvm command show %d --host %s", c.ID, c.Origin)))
		}
		now, err := h.AwaitCommand(ctx, c.ID)
		if err == nil {
			c, answered = now, time.Now()
		} else if client.IsAnswer(err) || time.Since(answered) > reconnectTimeout || !wait.Sleep(ctx, time.Second) {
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
