package alarms

import (
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// facet is a part of an alarm that deserves a message: that it exists, that it is critical, or that a cause affects an
// object.
type facet struct {
	key, cause, object string
	critical           bool
}

// facetsOf returns them in a fixed order.
func facetsOf(a api.Alarm) []facet {
	all := []facet{{key: a.Key}}
	if a.Severity == api.SeverityCritical {
		all = append(all, facet{key: a.Key, critical: true})
	}
	for _, cause := range slices.Sorted(maps.Keys(a.Causes)) {
		for _, object := range a.Causes[cause] {
			all = append(all, facet{key: a.Key, cause: cause, object: object})
		}
	}
	return all
}

// update compares an alarm with what has been sent about it.
type update struct {
	alarm api.Alarm
	known *api.Alarm // nil if nothing has been sent
	news  []facet
	// outlasted is set if a silence has ended since the last message.
	outlasted bool
}

func (d document) updateOf(a api.Alarm, now time.Time) update {
	u := update{alarm: a, known: d.Announced[a.Key].Value, news: facetsOf(a)}
	if u.known == nil {
		return u
	}
	sent := map[facet]bool{}
	for _, part := range facetsOf(*u.known) {
		sent[part] = true
	}
	u.outlasted = d.outlastsSilence(a, now)
	// An older release stores no causes. Those of an alarm that has become less severe are no deterioration.
	compared := u.known.Causes != nil && (a.Severity == api.SeverityCritical || u.known.Severity != api.SeverityCritical)
	u.news = slices.DeleteFunc(u.news, func(part facet) bool {
		again := u.outlasted && part == facet{key: a.Key}
		return sent[part] && !again || part.cause != "" && !compared
	})
	return u
}

// onlySpread reports whether the known causes merely affect further objects.
func (u update) onlySpread() bool {
	return u.known != nil && !slices.ContainsFunc(u.news, func(part facet) bool { return u.known.Causes[part.cause] == nil })
}

// note tells why an alarm is sent again.
func (u update) note() string {
	var objects []string
	for _, part := range u.news {
		if u.known != nil && u.known.Causes[part.cause] != nil {
			objects = append(objects, part.object)
		}
	}
	switch {
	case len(objects) > 0:
		return " (newly affected: " + alarm.List(sortedSet(objects)) + ")"
	case u.outlasted:
		return " (its silence has ended)"
	}
	return ""
}

func sortedSet(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }

// widened adds the hosts and causes that are known, which remain so until their end is certain.
func widened(a api.Alarm, known *api.Alarm) api.Alarm {
	if known == nil {
		return a
	}
	a.Hosts = sortedSet(slices.Concat(a.Hosts, known.Hosts))
	if a.Causes = maps.Clone(a.Causes); a.Causes != nil {
		for cause, objects := range known.Causes {
			a.Causes[cause] = sortedSet(slices.Concat(a.Causes[cause], objects))
		}
	}
	return a
}

// receded returns what remains known of an alarm that is now a. Any host that reports it can later report its end.
func receded(known, a api.Alarm, gone map[facet]bool) api.Alarm {
	known.Hosts = sortedSet(slices.Concat(known.Hosts, a.Hosts))
	eased := gone[facet{key: a.Key, critical: true}]
	if eased {
		known.Severity = a.Severity
	}
	if eased || known.Causes == nil {
		known.Causes = a.Causes
		return known
	}
	causes := map[string][]string{}
	for _, part := range facetsOf(known) {
		if part.cause != "" && !gone[part] {
			causes[part.cause] = append(causes[part.cause], part.object)
		}
	}
	if len(causes) > 0 { // without any, it would look like the entry of an older release
		known.Causes = causes
	}
	return known
}
