package cli

import (
	"context"
	"encoding/json"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

const (
	reconnectTimeout = 2 * time.Minute // allows the daemon to restart during a watch
	lineInterval     = time.Minute     // longest time between progress lines if the output is redirected
)

// watch shows the progress of a command until it finishes or must be resolved. host owns the ID; "" is this host.
func (p *program) watch(c *cli.Context, conn *client.Client, id int64, host string) error {
	w := watcher{p: p, json: c.Bool("json")}
	defer w.clear()
	return p.followCommand(c, conn, id, host, func(command api.Command) (bool, error) {
		ended, err := w.show(command)
		if ended || err != nil {
			return true, err
		}
		return false, p.out.Flush()
	})
}

// followCommand polls a command, and passes each state to seen until that reports the end or fails. It prints nothing.
func (p *program) followCommand(c *cli.Context, conn *client.Client, id int64, host string, seen func(api.Command) (bool, error)) error {
	lastResponse := time.Now()
	for poll, pause := conn.FreshCommand, time.Duration(0); ; poll, pause = conn.AwaitCommand, p.pause {
		next := time.After(pause)
		command, err := limited(c, quick, func(ctx context.Context) (api.Command, error) { return poll(ctx, id) })
		switch {
		case c.Err() != nil:
			return leftRunning(id, host)
		case err == nil:
			lastResponse = time.Now()
			if ended, err := seen(command); ended || err != nil {
				return err
			}
		case api.KindOf(err) != api.KindUnreachable || time.Since(lastResponse) > reconnectTimeout:
			return err
		}
		select {
		case <-next:
		case <-c.Done():
			return leftRunning(id, host)
		}
	}
}

func hasEnded(c api.Command) bool {
	return !c.Finished.IsZero() || c.State == string(model.StateReconcileSkip)
}

// watcher prints the changes of a command.
type watcher struct {
	p       *program
	json    bool
	last    api.Command
	percent int64
	printed time.Time
	bar     bool // the last line is a progress bar
}

// show prints the result of one poll and reports whether it was the last.
func (w *watcher) show(c api.Command) (ended bool, err error) {
	now := time.Now()
	first := w.last.ID == 0
	moved := first || c.State != w.last.State || c.PeerState != w.last.PeerState
	ended = hasEnded(c)
	w.last = c
	switch {
	case w.json:
		if p := percent(c.Progress); moved || p != w.percent || ended {
			w.percent = p
			data, err := json.Marshal(c)
			if err != nil {
				return true, err
			}
			w.p.printf("%s\n", data)
		}
	case ended:
		w.clear()
	case w.p.width > 0:
		w.clear()
		w.p.printf("%s", bar(c, now, w.p.width-1))
		w.bar = true
	default:
		if p := percent(c.Progress) / 10; moved || p != w.percent || now.Sub(w.printed) >= lineInterval {
			w.percent, w.printed = p, now
			w.p.printf("%s\n", progressLine(c, now))
		}
	}
	if !ended {
		return false, nil
	}
	err = verdict(c)
	if err == nil && !w.json {
		err = w.p.outcome(c)
	} else if !w.json {
		w.p.warnings(c.Warnings)
	}
	return true, err
}

// clear removes the progress bar.
func (w *watcher) clear() {
	if w.bar {
		w.p.printf("\r\x1b[K")
	}
	w.bar = false
}

// leftRunning is the result of a watch that was interrupted, which does not affect the command.
func leftRunning(id int64, host string) error {
	again := api.CommandLine("virtlvm command watch %d", id)
	if host != "" {
		again = api.CommandLine("virtlvm command watch %d --host %s", id, host)
	}
	return api.Errorf(api.KindUnknown, "command %d continues in the background; follow it with `%s`", id, again)
}
