package outage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/service/signs"
)

const (
	// figuresLife lets the calls of one round share a sample.
	figuresLife = 2 * time.Second
	// departureTime is how long before a shutdown a guest must have run here to be listed with it.
	departureTime = 5 * time.Minute
	// After a boot, a host waits up to joinPatience for its own lease, and then up to answerPatience for the others.
	joinPatience   = 10 * time.Minute
	answerPatience = time.Minute
)

// own is what this host has to tell.
type own struct {
	lines   []api.HostLine
	figures api.HostFigures
	// unregistered are those among the running guests. ran has the last time at which each guest was seen running.
	unregistered []api.OutageGuest
	ran          map[api.OutageGuest]time.Time

	// lost are the guests that were running when the previous boot ended, by the ID of that boot.
	lost map[string][]api.OutageGuest
	// isInformed is set once this host has what the others have recorded during its absence.
	isInformed bool
}

// AddLine takes an error line of this host.
func (w *Watch) AddLine(line api.HostLine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	since := w.Now().Add(-signs.Life)
	line.Text = signs.Plain(line.Text)
	if !line.Time.After(since) || slices.Contains(w.own.lines, line) {
		return
	}
	w.own.lines = signs.Latest(append(slices.Clip(w.own.lines), line), since)
	if signs.TopicOf(line) != signs.Other {
		w.urge()
	}
}

// Running takes the guests that run on this host. It is called every few seconds.
func (w *Watch) Running(registered, unregistered []api.OutageGuest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.own.unregistered, unregistered) {
		w.own.unregistered = unregistered
		w.urge()
	}

	now := w.Now()
	if w.own.ran == nil {
		w.own.ran = map[api.OutageGuest]time.Time{}
	}
	for _, guest := range slices.Concat(registered, unregistered) {
		w.own.ran[guest] = now
	}
	maps.DeleteFunc(w.own.ran, func(_ api.OutageGuest, seen time.Time) bool { return now.Sub(seen) > departureTime })
}

func (w *Watch) urge() {
	select {
	case w.urgent <- struct{}{}:
	default:
	}
}

// compose returns the signs of this host.
func (w *Watch) compose() message {
	now := w.Now()
	figures := w.sample(now)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.of(w.Host).leases {
		age := int64(max(now.Sub(r.seen), 0).Seconds())
		if r.lag > 0 && !r.seen.IsZero() && (figures.RenewalAge == nil || age > *figures.RenewalAge) {
			figures.RenewalAge = &age
		}
	}
	if len(w.own.lines) > 0 && now.Sub(w.own.lines[0].Time) > signs.Life {
		w.own.lines = signs.Latest(w.own.lines, now.Add(-signs.Life))
	}
	return message{
		Now: now, Boot: w.Boot, Uptime: w.Uptime(), Age: now.Sub(w.started),
		Figures: &figures, Lines: w.own.lines, Guests: w.own.unregistered,
	}
}

func (w *Watch) sample(now time.Time) api.HostFigures {
	figures := w.ownState().figures
	if now.Sub(figures.Time).Abs() < figuresLife {
		return figures
	}
	figures = w.Figures()
	figures.Time = now
	w.changeOwn(func(o *own) { o.figures = figures })
	return figures
}

// ownState returns a copy whose map of running guests must not be read.
func (w *Watch) ownState() own {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.own
}

func (w *Watch) changeOwn(change func(*own)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.own)
}

// Booted records the boot of this host unless the log has it, and then what the others have missed of its outage. lost are the guests
// whose runs here have not ended, by their boot. find examines the end of the previous boot, given the last one in the log.
func (w *Watch) Booted(ctx context.Context, at time.Time, lost map[string][]api.OutageGuest, find func(logged string) api.BootFindings) {
	w.changeOwn(func(o *own) { o.lost = lost })
	if _, isRecorded := w.Log.Get(bootID(w.Host, w.Boot)); !isRecorded {
		w.recordBoot(ctx, at, find)
	}
	if w.Now().Sub(at) > bootLife {
		return
	}

	// An entry of this host could take the place of the better one that an observer has written.
	hasJoined := func() bool {
		self := w.snapshot(w.Host)
		return self.anyLease(renewal.isLive)
	}
	mayAnswer := func(h *observed) bool {
		return h.contact != api.ContactAnswers && h.anyLease(func(r renewal) bool { return r.state != model.HostDead })
	}
	await(ctx, joinPatience, hasJoined)
	await(ctx, answerPatience, func() bool { return len(w.hostsWith(mayAnswer)) == 0 })
	if ctx.Err() != nil {
		return
	}
	w.Log.Sync(ctx)
	w.changeOwn(func(o *own) { o.isInformed = true })
	w.update(w.Host, func(h *observed) { h.judgeUntil = w.Now().Add(attention) })
	w.judgeAll(ctx)
}

func await(ctx context.Context, patience time.Duration, isDone func() bool) {
	const pause = 2 * time.Second
	for waited := time.Duration(0); waited < patience && !isDone() && wait.Sleep(ctx, pause); waited += pause {
	}
}

func (w *Watch) recordBoot(ctx context.Context, at time.Time, find func(logged string) api.BootFindings) {
	var logged string
	earlier, err := w.boots(w.Host)
	tolerate.Log(ctx, "read the earlier boots in the log", err) // the journal may know the last
	if len(earlier) > 0 {
		logged = earlier[0].Found.Boot
	}
	found := find(logged)

	outages, err := w.outages(w.Host)
	tolerate.Log(ctx, "read the outages in the log", err) // the journal may know of a shutdown
	if slices.ContainsFunc(outages, func(o api.HostOutage) bool { return o.Boot == found.Previous && o.Type == api.LogHostShutDown }) {
		found.Clean = api.Yes
	}
	found.Lines = lastThatFit(found.Lines, maxLineBytes)
	w.Log.Record(api.LogEntry{
		ID: bootID(w.Host, w.Boot), Time: at, Type: api.LogHostBooted, Event: true, Object: w.Host, Found: &found,
		Detail: w.Host + " has booted" + afterWhat(found),
	})
}

func afterWhat(found api.BootFindings) string {
	switch {
	case found.Panic != "":
		return " after a kernel panic"
	case found.Clean == api.Yes:
		return " after a clean shutdown"
	case found.Watchdog == api.Yes:
		return " after a reset by its watchdog"
	case found.Clean == api.No:
		return "; its previous boot has ended without a shutdown"
	}
	return ""
}

// ShutDown records that this host is shutting down, and tells the others.
func (w *Watch) ShutDown(ctx context.Context) {
	now := w.Now()
	last := w.compose()
	o := api.HostOutage{
		Host: w.Host, Type: api.LogHostShutDown, Boot: w.Boot, Began: now, Noticed: now, LastAnswer: now, Clean: true,
		Figures: []api.HostFigures{*last.Figures}, Lines: last.Lines,
	}
	w.changeOwn(func(own *own) { o.Guests = slices.Collect(maps.Keys(own.ran)) })

	earlier, err := w.outages(w.Host)
	tolerate.Log(ctx, "read the outages in the log", err) // it is then taken for the first of this boot
	o.ID = nextID(o, earlier)
	w.Log.Record(entryOf(completed(o)))
	w.Log.Sync(ctx)
}

func bootID(host, boot string) string { return "boot/" + host + "/" + boot }

// nextID numbers the outages of a boot.
func nextID(o api.HostOutage, earlier []api.HostOutage) string {
	prefix := "outage/" + o.Host + "/" + cmp.Or(o.Boot, "-") + "/"
	last := 0
	for _, other := range earlier {
		if number, err := strconv.Atoi(strings.TrimPrefix(other.ID, prefix)); err == nil {
			last = max(last, number)
		}
	}
	return prefix + strconv.Itoa(last+1)
}
