package admin

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

// documents returns the definitions of a guest on all hosts, and that of its process.
func (s State) documents(uuid string) (found []Domain) {
	for _, name := range keys(s.Hosts) {
		for _, dom := range slices.Concat(s.Hosts[name].Defined, s.Hosts[name].Running) {
			if dom.UUID == uuid {
				found = append(found, dom)
			}
		}
	}
	return found
}

// runState says whether and where a guest runs, in the words of a plan.
func (s State) runState(uuid string) string {
	for _, host := range keys(s.Hosts) {
		dom := find(s.Hosts[host].Running, uuid)
		if dom == nil {
			continue
		}
		if dom.Paused {
			return "paused on " + host
		}
		return "running on " + host
	}
	return "shut off"
}

// guests returns the UUIDs of the guests before and after the command.
func (c *comparison) guests() []string {
	uuids := map[string]bool{}
	for _, state := range []State{c.before.State, c.after.State} {
		for _, host := range state.Hosts {
			for _, dom := range slices.Concat(host.Defined, host.Running) {
				uuids[dom.UUID] = true
			}
		}
	}
	return keys(uuids)
}

// plannedFor returns the properties that the plan changes of a guest, or of a volume or file that it has before or afterwards. The
// value is what each becomes.
func (c *comparison) plannedFor(documents []Domain) map[string]string {
	objects := map[string]string{}
	for _, dom := range documents {
		objects["guest "+dom.Name] = ""
		for _, d := range dom.Disks {
			for _, layer := range d.Layers {
				objects["volume "+layer.Volume] = "disk " + d.Target + " "
				objects["file "+layer.Volume] = "disk " + d.Target + " "
			}
		}
	}
	planned := map[string]string{}
	for _, change := range c.Plan.Changes {
		if prefix, isIts := objects[change.Object]; isIts {
			planned[prefix+change.Property] = change.To
		}
	}
	return planned
}

func (c *comparison) compareGuest(uuid string) {
	before := c.before.documents(uuid)
	after := c.after.documents(uuid)
	documents := slices.Concat(before, after)
	name := documents[0].Name
	planned := c.plannedFor(documents)
	switch {
	case after == nil && !c.losesGuest(uuid):
		c.surprise("it removes a guest: %s", name)
	case before == nil && len(planned) == 0:
		c.surprise("it creates a guest: %s", name)
	}
	if after == nil {
		return
	}

	c.compareRunState(uuid, name, planned)
	for _, host := range keys(c.after.Hosts) {
		c.compareSavedMemory(host, uuid)
		c.compareDefinition(host, uuid, planned)
	}
}

func (c *comparison) compareRunState(uuid, name string, planned map[string]string) {
	from := c.before.runState(uuid)
	to := c.after.runState(uuid)
	if from == to {
		return
	}
	promised := cmp.Or(planned[api.PropertyState], planned["started at once"], planned["host"])
	_, host, namesHost := strings.Cut(promised, "running on ")
	isElsewhere := namesHost && !strings.HasSuffix(to, " on "+host)
	if promised == "" || isElsewhere {
		c.surprise("it changes the state of a guest: %s was %s and is %s; planned: %q", name, from, to, promised)
	}
}

// compareSavedMemory accepts that a start uses up the image.
func (c *comparison) compareSavedMemory(host, uuid string) {
	old := find(c.before.Hosts[host].Defined, uuid)
	if old == nil || !slices.Contains(c.before.Hosts[host].Saved, old.Name) {
		return
	}
	now := cmp.Or(find(c.after.Hosts[host].Defined, uuid), old)
	isKept := slices.Contains(c.after.Hosts[host].Saved, now.Name)
	isResumed := find(c.after.Hosts[host].Running, uuid) != nil
	if !isKept && !isResumed && !c.losesGuest(uuid) {
		c.surprise("it removes saved memory: that of %s on %s", old.Name, host)
	}
}

// compareDefinition ignores a value that another host already had: the daemons spread those by themselves, at any time.
func (c *comparison) compareDefinition(host, uuid string, planned map[string]string) {
	old := find(c.before.Hosts[host].Defined, uuid)
	now := find(c.after.Hosts[host].Defined, uuid)
	if old != nil && now == nil && len(planned) == 0 {
		c.surprise("it removes a definition: that of %s on %s", old.Name, host)
	}
	if old == nil || now == nil || old.XML == now.XML {
		return
	}

	var known []map[string]string
	for _, other := range c.before.Hosts {
		if dom := find(other.Defined, uuid); dom != nil {
			known = append(known, aspectsOf(*dom))
		}
	}
	was := aspectsOf(*old)
	is := aspectsOf(*now)
	either := maps.Clone(was)
	maps.Copy(either, is)
	for _, aspect := range keys(either) {
		isKnown := slices.ContainsFunc(known, func(other map[string]string) bool { return other[aspect] == is[aspect] })
		isInNotes := names(c.Plan.Notes, was[aspect]) || names(c.Plan.Notes, is[aspect])
		isMerged := strings.HasPrefix(aspect, "disk ") && c.loses("snapshot ") && isInNotes
		if !isKnown && !isMerged && !covers(planned, aspect) {
			c.surprise("it changes a definition: %s of %s on %s from %s to %s; planned: %q",
				aspect, old.Name, host, was[aspect], is[aspect], keys(planned))
		}
	}
}

// aspectsOf divides a definition into the top volume of each disk, such as "disk vda", and the other fields of libvirtxml.Domain and
// its devices. The model checks the rest of the disks.
func aspectsOf(dom Domain) map[string]string {
	var x libvirtxml.Domain
	must(x.Unmarshal(dom.XML))
	aspects := map[string]string{}
	for _, part := range []any{x, x.Devices} {
		doc, err := json.Marshal(part)
		must(err)
		var fields map[string]json.RawMessage
		must(json.Unmarshal(doc, &fields))
		for name, value := range fields {
			aspects[name] = string(value)
		}
	}
	delete(aspects, "Devices")
	delete(aspects, "Disks")
	for _, d := range dom.Disks {
		aspects["disk "+d.Target] = "empty"
		if len(d.Layers) > 0 {
			aspects["disk "+d.Target] = d.Layers[0].Volume
		}
	}
	return aspects
}

// wordsForFields has a word that a plan must have in a property if such a field changes.
var wordsForFields = map[string]string{
	"Name": "name", "Description": "description", "Memory": "memory", "CurrentMemory": "memory", "VCPU": "CPUs",
	"Interfaces": "interface", "TPMs": "TPM", "Panics": "panic device",
}

// covers reports whether the planned properties account for a change of an aspect. For a field without a word, any does.
func covers(planned map[string]string, aspect string) bool {
	words := []string{wordsForFields[aspect]}
	if target, isDisk := strings.CutPrefix(aspect, "disk "); isDisk {
		words = []string{target, "snapshot", "disks in its definitions"}
	}
	for property := range planned {
		replacesAll := property == "content" || property == "definition"
		if replacesAll || slices.ContainsFunc(words, func(word string) bool { return strings.Contains(property, word) }) {
			return true
		}
	}
	return false
}
