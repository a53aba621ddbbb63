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

// Connections adds the needs of a definition that the storage model does not cover: networks, directories exported
// to the guest, and login secrets.
func (c *Collector) Connections(definition []byte) error {
	var doc struct {
		Exports []struct {
			Dir string `xml:"dir,attr"`
		} `xml:"devices>filesystem>source"`
		DiskLogins   []secretReference `xml:"devices>disk>auth>secret"`
		SourceLogins []secretReference `xml:"devices>disk>source>auth>secret"`
	}
	if err := xml.Unmarshal(definition, &doc); err != nil {
		return fmt.Errorf("cannot parse its definition: %w", err)
	}
	c.Interfaces(definition)
	for _, e := range doc.Exports {
		if !c.hidden(e.Dir) {
			c.add(Need{Type: Path, Name: e.Dir, For: "a filesystem device"})
		}
	}
	for _, s := range append(doc.DiskLogins, doc.SourceLogins...) {
		c.add(Need{Type: Secret, Name: cmp.Or(s.UUID, s.Usage), For: "a network disk"})
	}
	return nil
}
