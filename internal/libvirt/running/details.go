package running

import (
	"bytes"
	"encoding/xml"
	"fmt"

	"libvirt.org/go/libvirtxml"
)

// Details are the parts of a status file that few callers need, so that a pass does not read them.
type Details struct {
	Memory     int64 `xml:"domain>memory"` // KiB
	PrivateDir struct {
		Path string `xml:"path,attr"`
	} `xml:"libDir"`
	// Migrating lists the disks that a migration considers, with "yes" for those that it copies.
	Migrating []MigratingDisk `xml:"job>disk"`
	Jobs      []BlockJob      `xml:"blockjobs>blockjob"`
	Disks     []struct {
		Target  libvirtxml.DomainDiskTarget `xml:"target"`
		Backing *Backing                    `xml:"backingStore"`
		Mirror  *struct{}                   `xml:"mirror"`
		Group   string                      `xml:"iotune>group_name"`
		Device  struct {
			Name string `xml:"name,attr"`
		} `xml:"privateData>qom"`
	} `xml:"domain>devices>disk"`
}

// Backing is a backing image of a disk.
type Backing struct {
	Index  string `xml:"index,attr"`
	Source struct {
		Dev    string `xml:"dev,attr"`
		File   string `xml:"file,attr"`
		Pool   string `xml:"pool,attr"`
		Volume string `xml:"volume,attr"`
	} `xml:"source"`
	Backing *Backing `xml:"backingStore"`
}

// MigratingDisk is an entry of Details.Migrating.
type MigratingDisk struct {
	Target    string `xml:"dev,attr"`
	Migrating string `xml:"migrating,attr"`
}

// BlockJob is what qemuDomainObjPrivateXMLFormatBlockjobs in libvirt's qemu_domain.c writes.
type BlockJob struct {
	Type       string `xml:"type,attr"`
	BrokenType string `xml:"brokentype,attr"`
	State      string `xml:"state,attr"`
	Disk       struct {
		Target string `xml:"dst,attr"`
	} `xml:"disk"`
	// The base of a commit is a node such as "libvirt-11-format", whose number is the index of an image.
	Base struct {
		Node string `xml:"node,attr"`
	} `xml:"base"`
}

// Details reads the status file again.
func (g Guest) Details() (d Details, err error) {
	if err := xml.Unmarshal(g.XML, &d); err != nil {
		return d, fmt.Errorf("cannot read the status file of guest %s: %w", g.Name, wellFormed(err))
	}
	return d, nil
}

// PrivateDir returns the directory in which the guest's QEMU may create sockets, also when it is confined.
func (g Guest) PrivateDir() (string, error) {
	d, err := g.Details()
	if err == nil && d.PrivateDir.Path == "" {
		err = fmt.Errorf("the status file of guest %s does not name its private directory", g.Name)
	}
	return d.PrivateDir.Path, err
}

// PushesBackup reports whether a backup copies the disks.
func (g Guest) PushesBackup() bool { return bytes.Contains(g.XML, []byte("<domainbackup mode='push'")) }

// MonitorUsed reports whether a command has bypassed libvirt to reach QEMU's monitor.
func (g Guest) MonitorUsed() bool {
	return bytes.Contains(g.XML, []byte("<taint flag='custom-monitor'/>"))
}

// Definition returns the <domain> element of the status file.
func (g Guest) Definition() ([]byte, error) {
	dec := xml.NewDecoder(bytes.NewReader(g.XML))
	_, err := nextElement(dec)
	for err == nil {
		begin := dec.InputOffset()
		var child *xml.StartElement
		if child, err = nextElement(dec); child == nil {
			break
		}
		if err = dec.Skip(); err == nil && child.Name.Local == "domain" {
			return bytes.TrimSpace(g.XML[begin:dec.InputOffset()]), nil
		}
	}
	return nil, fmt.Errorf("cannot read the status file of guest %s: %w", g.Name, wellFormed(err))
}
