package outage

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// Limits that keep an entry below 16 KiB. Each guest that crashes has an entry of its own.
const (
	maxLineBytes  = 4 << 10 // for the last lines, and again for those that were found after the boot
	maxGuestBytes = 4 << 10
	maxSamples    = 8
	maxVGs        = 16
	// samplePause thins out the samples before the last three.
	samplePause = 2 * time.Minute
)

// completed diagnoses an outage, and shortens it for the log.
func completed(o api.HostOutage) api.HostOutage {
	o.Clean = o.Type == api.LogHostShutDown
	o.VGs = o.VGs[:min(len(o.VGs), maxVGs)]
	o.Figures = thinned(o.Figures)
	o.Lines = lastThatFit(o.Lines, maxLineBytes)
	o.Guests = lastThatFit(uniqueGuests(slices.Clone(o.Guests)), maxGuestBytes)
	d := Diagnose(o)
	o.Cause = d.Cause
	o.Summary = d.Summary
	o.Evidence = d.Evidence
	return o
}

// thinned keeps the last samples, and fewer of those before.
func thinned(samples []api.HostFigures) (kept []api.HostFigures) {
	for _, sample := range slices.Backward(samples) {
		pause := time.Duration(0)
		if len(kept) >= 3 {
			pause = samplePause
		}
		if len(kept) == 0 || (len(kept) < maxSamples && kept[len(kept)-1].Time.Sub(sample.Time) >= pause) {
			kept = append(kept, sample)
		}
	}
	slices.Reverse(kept)
	return kept
}

// lastThatFit returns the end of a list, with at most limit bytes in JSON.
func lastThatFit[T any](all []T, limit int) []T {
	for i, item := range slices.Backward(all) {
		data, _ := json.Marshal(item) // plain data
		if limit -= len(data) + 1; limit < 0 {
			return all[i+1:]
		}
	}
	return all
}

func entryOf(o api.HostOutage) api.LogEntry {
	return api.LogEntry{
		ID: o.ID, Time: cmp.Or(o.Began, o.Noticed), Type: o.Type, Event: true, Hosts: []string{o.Host}, Object: o.Host,
		Detail: headline(o), Outage: &o,
	}
}

// headline describes an outage in one line.
func headline(o api.HostOutage) string {
	if o.Type == api.LogHostShutDown {
		return o.Host + " has shut down"
	}
	what := " has failed"
	if o.Type == api.LogHostSilent {
		what = " has fallen silent"
	} else if o.Contact == api.ContactAnswers {
		what = " has stopped renewing its leases in " + strings.Join(o.VGs, ", ")
	}
	return o.Host + what + ": " + o.Summary
}

// Story describes the open outage of a host for a notification, or returns "". It quotes no line of the host.
func (w *Watch) Story(host string) string {
	outages, err := w.outages(host)
	if err != nil || len(outages) == 0 || !isOpen(outages[0]) { // an alarm needs no log
		return ""
	}
	o := outages[0]
	story := "most likely cause: " + o.Summary
	if len(o.Evidence) > 0 {
		story += " (" + strings.Join(o.Evidence, ", and ") + ")"
	}
	if !o.Began.IsZero() {
		story += "; it last worked at " + o.Began.UTC().Format(time.DateTime) + " UTC"
	}
	if len(o.Guests) > 0 && !o.Clean {
		var names []string
		for _, guest := range o.Guests {
			names = append(names, guest.Name)
		}
		story += "; it was running " + alarm.List(names)
	}
	return story + "; see " + api.Advise("virtlvm host show %s", host).String()
}
