package prereq

import (
	"cmp"
	"encoding/xml"
	"fmt"
)

type secretReference struct {
	UUID  string `xml:"uuid,attr"`
	Usage string `xml:"usage,attr"`
}

// Connections is what a definition refers to, besides its images. It does not depend on the host.
type Connections struct {
	interfaces []Need
	exports    []string // directories
	logins     []string // secrets
}

// ParseConnections reads the networks, exported directories and logins of a definition.
func ParseConnections(definition []byte) (Connections, error) {
	var doc struct {
		Exports []struct {
			Dir string `xml:"dir,attr"`
		} `xml:"devices>filesystem>source"`
		DiskLogins   []secretReference `xml:"devices>disk>auth>secret"`
		SourceLogins []secretReference `xml:"devices>disk>source>auth>secret"`
	}
	if err := xml.Unmarshal(definition, &doc); err != nil {
		return Connections{}, fmt.Errorf("cannot parse its definition: %w", err)
	}
	all := Connections{interfaces: interfaceNeeds(definition)}
	for _, e := range doc.Exports {
		all.exports = append(all.exports, e.Dir)
	}
	for _, s := range append(doc.DiskLogins, doc.SourceLogins...) {
		all.logins = append(all.logins, cmp.Or(s.UUID, s.Usage))
	}
	return all, nil
}

// Connections adds the needs of a definition's networks, exported directories and logins.
func (c *Collector) Connections(definition []byte) error {
	all, err := ParseConnections(definition)
	if err != nil {
		return err
	}
	c.connect(all)
	return nil
}

func (c *Collector) connect(all Connections) {
	c.addInterfaces(all.interfaces)
	for _, dir := range all.exports {
		if !c.hidden(dir) {
			c.add(Need{Type: Path, Name: dir, For: "a filesystem device"})
		}
	}
	for _, secret := range all.logins {
		c.add(Need{Type: Secret, Name: secret, For: "a network disk"})
	}
}
