package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// shownHost is the JSON of `host show`.
type shownHost struct {
	listedHost
	History *api.HostHistory `json:"history,omitempty"` // absent for a user who may not read it
	// HistoryProblem is why the history is missing for any other reason.
	HistoryProblem string `json:"history_problem,omitempty"`
}

// describeHost returns a host, or this one if name is empty. A host that has been removed has only its history.
func describeHost(ctx context.Context, conn *client.Client, name string) (shownHost, error) {
	hosts, err := listHosts(conn, ctx)
	if err != nil {
		return shownHost{}, err
	}
	shown := shownHost{listedHost: listedHost{Host: api.Host{Name: name, VGs: []string{}, Age: -1, Problem: "it is not in the cluster"}}}
	i := slices.IndexFunc(hosts, func(h listedHost) bool { return h.Name == name || (h.Self && name == "") })
	if i >= 0 {
		shown.listedHost = hosts[i]
	}

	if api.CheckHostName(shown.Name) == nil {
		history, err := conn.HostHistory(ctx, shown.Name)
		isWithheld := api.KindOf(err) == api.KindForbidden || api.KindOf(err) == api.KindNotFound // the daemon can be that of 0.6.0
		if err == nil {
			shown.History = &history
		} else if !isWithheld {
			shown.HistoryProblem = err.Error()
		}
	}
	if i < 0 && (shown.History == nil || len(shown.History.Outages) == 0) {
		return shown, unknownHost(name, hosts)
	}
	return shown, nil
}

func (p *program) hostWithHistory(h shownHost) error {
	p.hostFields(h.listedHost)
	history := cmp.Or(h.History, &api.HostHistory{})
	if !history.Booted.IsZero() {
		p.field("uptime", fmt.Sprintf("%s, since %s", span(time.Since(history.Booted)), stamp(history.Booted)))
	}
	if h.HistoryProblem != "" {
		p.field("history", h.HistoryProblem)
	}
	if err := p.hostForecast(h.listedHost); err != nil {
		return err
	}
	if len(history.Outages) > 0 {
		if err := p.outage(history.Outages[0]); err != nil {
			return err
		}
	}
	if len(history.Entries) == 0 {
		return nil
	}
	p.printf("\nLatest entries; see %s:\n", api.Advise("virtlvm log --on %s", h.Name))
	return p.logEntries(history.Entries)
}

// span formats the length of an uptime or outage.
func span(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return duration(max(d.Round(time.Second), time.Second))
}

func (p *program) outage(o api.HostOutage) error {
	title := "Last outage"
	if o.Ended.IsZero() {
		title = "Outage, which has not ended"
	}
	p.printf("\n%s:\n", title)
	p.field("event", o.Type)
	p.field("began", cmp.Or(stamp(o.Began), "unknown, before "+stamp(o.Noticed)))
	for _, step := range []struct {
		name string
		at   time.Time
	}{{"expired", o.Expired}, {"booted", o.Booted}} {
		if !step.at.IsZero() {
			p.field(step.name, stamp(step.at))
		}
	}
	if !o.Ended.IsZero() && !o.Began.IsZero() {
		p.field("ended", stamp(o.Ended)+", after "+span(o.Ended.Sub(o.Began)))
	} else if !o.Ended.IsZero() {
		p.field("ended", stamp(o.Ended))
	}
	if o.Cause == api.CauseUnknown {
		p.field("cause", o.Cause)
	} else {
		p.field("cause", o.Cause+": "+o.Summary)
	}
	for _, reason := range o.Evidence {
		p.field("evidence", reason)
	}
	if o.Found != nil && o.Found.Panic != "" {
		p.field("pstore", o.Found.Panic)
	}
	return p.outageTables(o)
}

func (p *program) outageTables(o api.HostOutage) error {
	lineRow := func(l api.HostLine) []string { return []string{stamp(l.Time), l.Source, l.Text} }
	for _, t := range []struct {
		title, headings string
		rows            [][]string
	}{
		{"Its guests", "GUEST|FATE|ON?|SINCE?|DOWN?", collect(o.Guests, fateRow)},
		{"Its last figures", "TIME|LOAD|AVAILABLE|CPU WAIT?|MEMORY WAIT?|I/O WAIT?|RENEWED?", collect(o.Figures, figuresRow)},
		{"Its last error lines", "TIME|SOURCE|TEXT", collect(o.Lines, lineRow)},
		{"Further lines that it has found after its boot", "TIME|SOURCE|TEXT", collect(foundLines(o), lineRow)},
	} {
		if len(t.rows) == 0 {
			continue
		}
		p.printf("\n%s:\n", t.title)
		if err := p.table(t.headings, t.rows); err != nil {
			return err
		}
	}
	return nil
}

// foundLines returns the lines of the host's journal that had not reached the others.
func foundLines(o api.HostOutage) []api.HostLine {
	if o.Found == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(o.Found.Lines), func(found api.HostLine) bool {
		return slices.ContainsFunc(o.Lines, func(sent api.HostLine) bool { return sent.Text == found.Text })
	})
}

func fateRow(g api.OutageGuest) []string {
	fate := []string{g.Fate}
	if g.Crashed {
		fate = []string{"crashed", g.Fate}
	}
	return []string{g.Name, strings.Join(fate, ", "), g.On, stamp(g.Time), duration(time.Duration(g.DownSeconds) * time.Second)}
}

func figuresRow(f api.HostFigures) []string {
	var available string
	if f.Available != nil {
		available = fmt.Sprintf("%d of %d MiB", *f.Available>>20, f.Memory>>20)
	}
	return []string{
		stamp(f.Time), formatKnown("%.2f", f.Load), available, formatKnown("%.0f%%", f.CPUPressure),
		formatKnown("%.0f%%", f.MemoryPressure), formatKnown("%.0f%%", f.IOPressure), formatKnown("%ds ago", f.RenewalAge),
	}
}

// formatKnown returns "" for a figure that is absent.
func formatKnown[T any](format string, figure *T) string {
	if figure == nil {
		return ""
	}
	return fmt.Sprintf(format, *figure)
}
