package alarm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// maxDetail is the length, in bytes, beyond which a merged alarm takes no further texts.
const maxDetail = 2000

// Merge combines the alarms that several hosts report alike, and puts the critical ones first.
func Merge(alarms []api.Alarm) []api.Alarm {
	return merge(alarms, func(a api.Alarm) string { return a.Severity + Text(a) })
}

// MergeByKey leaves one alarm for each key, and puts the critical ones first.
func MergeByKey(alarms []api.Alarm) []api.Alarm {
	return merge(alarms, func(a api.Alarm) string { return a.Key })
}

// merge keeps the most severe of the alarms with one identity. It adds the causes of the others, and the texts of those
// that come from the same host or have another cause.
func merge(alarms []api.Alarm, identity func(api.Alarm) string) []api.Alarm {
	bySeverity := func(a, b api.Alarm) int { return cmp.Compare(a.Severity, b.Severity) }
	all, index := []api.Alarm{}, map[string]int{}
	for _, a := range slices.SortedStableFunc(slices.Values(alarms), bySeverity) {
		i, seen := index[identity(a)]
		if !seen {
			a.Causes = maps.Clone(a.Causes)
			index[identity(a)], all = len(all), append(all, a)
			continue
		}
		first, adds := &all[i], slices.Equal(all[i].Hosts, a.Hosts)
		for cause, objects := range a.Causes {
			if first.Causes == nil {
				first.Causes = map[string][]string{}
			} else if first.Causes[cause] == nil {
				adds = true
			}
			first.Causes[cause] = union(first.Causes[cause], objects)
		}
		if adds && len(first.Detail) < maxDetail {
			first.Detail = join(first.Detail, unsaid(a, Text(*first)))
			first.Remedies = api.RemediesIn(Text(*first), first.Remedies, a.Remedies)
		}
		first.Hosts, first.FormerKeys = union(first.Hosts, a.Hosts), union(first.FormerKeys, a.FormerKeys)
		first.Guests = max(first.Guests, a.Guests)
		first.GuestNames = union(first.GuestNames, a.GuestNames)
		first.Since = Earlier(first.Since, a.Since)
	}
	return all
}

// unsaid returns what an alarm adds to a text.
func unsaid(a api.Alarm, text string) string {
	switch {
	case !strings.Contains(text, a.Title):
		a.Remedy = ""
		return Text(a)
	case !strings.Contains(text, a.Detail):
		return a.Detail
	}
	return ""
}
