package api

import "strings"

// Command types that create guests.
const (
	KindGuestCreate = "guest.create" // GuestCreateArgs -> NewGuestResult
)

// GuestCreateArgs creates and registers a guest with one thin disk. One of image, cdrom and pxe is required.
type GuestCreateArgs struct {
	Name string `json:"name"`
	// Content of the disk: the absolute path of an image on the executor, or a template as "vg/lv".
	Image  string `json:"image,omitempty"`
	Linked bool   `json:"linked,omitempty"` // use the template as a backing image instead of copying it
	// Installation medium: the absolute path of an ISO image on the executor, which is copied, or a volume as "vg/lv".
	CDROM   string `json:"cdrom,omitempty"`
	Drivers string `json:"drivers,omitempty"` // a second medium, like cdrom
	PXE     bool   `json:"pxe,omitempty"`     // boot from the network as long as the disk is not bootable
	// "linux" or "windows". Windows implies UEFI with Secure Boot and a TPM, and by default 2 CPUs, 4 GiB of memory and a disk of 64 GiB.
	OS     string `json:"os,omitempty"`
	Size   int64  `json:"size,omitempty"`   // of the disk in bytes; by default that of the image, or else 20 GiB
	Memory int64  `json:"memory,omitempty"` // bytes; 1 GiB by default
	CPUs   int    `json:"cpus,omitempty"`   // 1 by default
	// The number of CPUs that the guest can grow to while it runs. By default, Linux gets room that costs at most 2% of its memory.
	MaxCPUs   int   `json:"max_cpus,omitempty"`
	MaxMemory int64 `json:"max_memory,omitempty"` // bytes that it can grow to while it runs; by default it has no room
	// A CPU model, "host-model" or "host-passthrough", then any of ",+FEATURE" and ",-FEATURE". By default the best model of all hosts.
	CPU     string `json:"cpu,omitempty"`
	Machine string `json:"machine,omitempty"` // "q35", "pc", or one of their versions
	// A libvirt network or a bridge for each interface, with the options of guest.set, or the single value "none". By default the cluster's only network.
	Networks []string `json:"networks,omitempty"`
	VG       string   `json:"vg,omitempty"` // by default that of the template, or else the only managed volume group
	UEFI     bool     `json:"uefi,omitempty"`
	TPM      bool     `json:"tpm,omitempty"`
	HA       bool     `json:"ha,omitempty"`    // enable automatic restart
	Start    bool     `json:"start,omitempty"` // start the guest on the most suitable host
	Tags     []string `json:"tags,omitempty"`
	// Public keys for cloud-init, each a line of authorized_keys.
	SSHKeys []string `json:"ssh_keys,omitempty"`
	// Content of cloud-init's user-data. It is confidential: the journal shows it as "(redacted)".
	UserData string `json:"user_data,omitempty"`
	// Content of cloud-init's network-config. It is confidential too.
	NetworkConfig string `json:"network_config,omitempty"`
	Bandwidth     int64  `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
	LimitChange
	Addressing
}

// Addressing is the network configuration of a new guest, in place of a network-config.
type Addressing struct {
	// Addresses such as "192.0.2.10/24" and "2001:db8::10/64", or "dhcp" for IPv4. The n-th of each family is that of the n-th interface.
	IPs      []string `json:"ips,omitempty"`
	Gateways []string `json:"gateways,omitempty"` // at most one for IPv4 and one for IPv6
	DNS      []string `json:"dns,omitempty"`      // addresses of name servers; by default those of the executor, unless DHCP is used
}

// SetsAddresses reports whether any field is set.
func (a Addressing) SetsAddresses() bool { return len(a.IPs)+len(a.Gateways)+len(a.DNS) > 0 }

// Summary describes the addresses, as in "192.0.2.10/24, gateway 192.0.2.1, name server 192.0.2.53".
func (a Addressing) Summary() string {
	text := strings.Join(a.IPs, ", ")
	if len(a.Gateways) > 0 {
		text += ", gateway " + strings.Join(a.Gateways, " and ")
	}
	if len(a.DNS) > 0 {
		text += ", name server " + strings.Join(a.DNS, " and ")
	}
	return text
}

// The confidential arguments, and what the journal stores in their place.
const (
	ArgUserData      = "user_data"
	ArgNetworkConfig = "network_config"
	Redacted         = "(redacted)"
)

// ConfidentialArg reports whether an argument of any command type is confidential. It ignores case, as JSON decoding does.
func ConfidentialArg(name string) (canonical string, ok bool) {
	for _, canonical := range []string{ArgUserData, ArgNetworkConfig} {
		if strings.EqualFold(name, canonical) {
			return canonical, true
		}
	}
	return "", false
}

// NewGuestResult is the result of the commands that create a guest.
type NewGuestResult struct {
	Guest      string         `json:"guest"`
	UUID       string         `json:"uuid"`
	Host       string         `json:"host"`       // host that has defined the guest
	Registered bool           `json:"registered"` // false if the volume group does not use sanlock
	Disks      []NewGuestDisk `json:"disks"`
	// Of an imported guest: the devices that have another model now, and what it no longer has.
	Replaced []string `json:"replaced,omitempty"`
	Dropped  []string `json:"dropped,omitempty"`
}

// NewGuestDisk is a volume that was created for a new guest.
type NewGuestDisk struct {
	Target string `json:"target"` // such as "vda"
	Volume string `json:"volume"` // "vg/lv"
	Format string `json:"format"`
	Size   int64  `json:"size"`           // as the guest sees it, in bytes
	From   string `json:"from,omitempty"` // the file or template
}
