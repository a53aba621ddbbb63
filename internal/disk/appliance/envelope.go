package appliance

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/vmware/govmomi/ovf"
)

// The types of this file extend those of package ovf, which cover the standard (DSP0243) as VMware uses it, with the
// elements of VirtualBox and oVirt.

type envelope struct {
	XMLName xml.Name
	Files   []ovfFile                           `xml:"References>File"`
	Disks   []ovfDisk                           `xml:"DiskSection>Disk"`
	Options []ovf.DeploymentOptionConfiguration `xml:"DeploymentOptionSection>Configuration"`
	collection
}

type collection struct {
	Systems     []system             `xml:"VirtualSystem"`
	Collections []collection         `xml:"VirtualSystemCollection"`
	Products    []ovf.ProductSection `xml:"ProductSection"`
	Other       []element            `xml:",any"`
}

type element struct{ XMLName xml.Name }

type ovfFile struct {
	ovf.File
	Size int64 `xml:"size,attr"` // negative if unknown
}

type ovfDisk struct {
	ovf.VirtualDiskDesc
	PopulatedSize string `xml:"populatedSize,attr"` // not always a number
	// oVirt:
	Interface string `xml:"disk-interface,attr"`
	Boot      string `xml:"boot,attr"`
}

type system struct {
	ovf.Content
	Products []ovf.ProductSection `xml:"ProductSection"`
	Hardware []hardware           `xml:"VirtualHardwareSection"`
	OS       struct {
		Type        string `xml:"osType,attr"`
		Description string
	} `xml:"OperatingSystemSection"`
	BootOrder []struct {
		Type string `xml:"type,attr"`
		Item string `xml:"instanceId,attr"`
	} `xml:"BootOrderSection"`
	VirtualBox *vboxMachine `xml:"Machine"`
	BiosType   int          // oVirt: 0 is i440FX, 1 Q35, 2 Q35 with UEFI, 3 also with Secure Boot
	Other      []element    `xml:",any"`
}

type hardware struct {
	ovf.VirtualHardwareSection
	Item []item
}

type item struct {
	ovf.ResourceAllocationSettingData
	// These are not always unsigned numbers.
	VirtualQuantity, Limit, Reservation, Weight string
	// oVirt:
	Type, MACAddress, Linked, IsPlugged, IsReadOnly string
	Sockets                                         int `xml:"num_of_sockets"`
	Cores                                           int `xml:"cpu_per_socket"`
	Threads                                         int `xml:"threads_per_cpu"`
}

type vboxMachine struct {
	UUID     string `xml:"uuid,attr"`
	OSType   string `xml:"OSType,attr"`
	Hardware struct {
		Firmware, TrustedPlatformModule struct {
			Type string `xml:"type,attr"`
		}
		RTC         vboxClock
		PlatformRTC vboxClock `xml:"Platform>RTC"`
		Adapters    []struct {
			Enabled bool   `xml:"enabled,attr"`
			MAC     string `xml:"MACAddress,attr"`
			Type    string `xml:"type,attr"`
			Cable   string `xml:"cable,attr"`
		} `xml:"Network>Adapter"`
	}
	PlatformRTC vboxClock `xml:"Platform>RTC"`
}

type vboxClock struct {
	Zone string `xml:"localOrUTC,attr"`
}

func parseEnvelope(text string) (e envelope, err error) {
	dec := xml.NewDecoder(strings.NewReader(text))
	dec.CharsetReader = alreadyDecoded
	if err := xml.NewTokenDecoder(&modernizer{from: dec}).Decode(&e); err != nil {
		return e, malformed(err)
	}
	if e.XMLName.Local != "Envelope" {
		return e, errors.New("is not an OVF descriptor; check the file")
	}
	return e, nil
}

func alreadyDecoded(_ string, r io.Reader) (io.Reader, error) { return r, nil }

func malformed(err error) error {
	return fmt.Errorf("is truncated or damaged (%s); copy it again from its origin", printable(err.Error()))
}

// modernizer gives the elements of OVF 0.9 and 2 the names that they have in OVF 1.
type modernizer struct {
	from *xml.Decoder
	open []xml.Name
}

func (m *modernizer) Token() (xml.Token, error) {
	token, err := m.from.Token()
	switch t := token.(type) {
	case xml.StartElement:
		t.Name = xml.Name{Local: modernName(t)}
		m.open = append(m.open, t.Name)
		return t, err
	case xml.EndElement: // the decoder has matched it with its start
		t.Name, m.open = m.open[len(m.open)-1], m.open[:len(m.open)-1]
		return t, err
	}
	return token, err
}

func modernName(e xml.StartElement) string {
	switch e.Name.Local {
	case "StorageItem", "EthernetPortItem":
		return "Item"
	case "InstanceId":
		return "InstanceID"
	case "Section", "Content":
		for _, a := range e.Attr {
			if kind, found := strings.CutSuffix(a.Value, "_Type"); found && a.Name.Local == "type" {
				return kind[strings.Index(kind, ":")+1:]
			}
		}
	}
	return e.Name.Local
}
