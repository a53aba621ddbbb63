package domain

import (
	"fmt"
	"slices"
	"strings"
)

// diskSchema lists the recognised attributes and children of the elements that determine where and how a disk's data
// is stored. Children without an entry of their own are not examined. The fdgroup attribute is deliberately absent:
// with it, the path does not identify the image.
var diskSchema = map[string]struct{ attributes, children string }{
	"disk": {
		"type device model rawio sgio snapshot",
		"driver source backingStore mirror target encryption auth readonly shareable transient iotune throttlefilters " +
			"geometry blockio serial wwn vendor product boot acpi alias address backenddomain privateData diskSecretsPlacement",
	},
	"source": {
		"file dev dir pool volume mode actualType startupPolicy index protocol name query tls tlsHostname tlsFromConfig " +
			"type path managed namespace",
		"encryption dataStore slices seclabel reservations privateData host auth identity knownHosts initiator snapshot " +
			"config reconnect ssl cookies readahead timeout address",
	},
	"backingStore": {"type index", "format source backingStore"},
	"mirror":       {"type job ready file format", "format source backingStore"},
	"dataStore":    {"type index", "format source"},
	"encryption":   {"format engine", "secret cipher ivgen"},
}

const storageTypes = "file block volume network dir nvme vhostuser vhostvdpa ctl"

// unrecognised lists the content of x that diskSchema does not cover.
func unrecognised(x *element) []string {
	name := x.Name.Local
	known, ok := diskSchema[name]
	if !ok {
		return nil
	}
	var found []string
	for _, a := range x.Attr {
		switch {
		case a.Name.Space == "xmlns":
		case a.Name.Space != "" || !listed(known.attributes, a.Name.Local):
			found = append(found, fmt.Sprintf("<%s %s>", name, a.Name.Local))
		case a.Name.Local == "type" && name != "source" && !listed(storageTypes, a.Value),
			a.Name.Local == "device" && !listed(driveDevices, a.Value):
			found = append(found, fmt.Sprintf("<%s %s=%q>", name, a.Name.Local, a.Value))
		}
	}
	for _, c := range x.children {
		if c.Name.Space == "" && listed(known.children, c.Name.Local) {
			found = append(found, unrecognised(c)...)
		} else {
			found = append(found, fmt.Sprintf("<%s><%s>", name, c.Name.Local))
		}
	}
	return found
}

// listed reports whether a space-separated list contains a word.
func listed(list, word string) bool { return slices.Contains(strings.Fields(list), word) }
