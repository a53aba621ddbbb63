package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Profile selects how the hosts differ from the default of virtio LUNs, sanlock and the .deb.
type Profile struct {
	ISCSI bool // LUNs with 4096-byte sectors, each on two iSCSI paths with multipath
	DLM   bool // corosync and dlm instead of sanlock
	RHEL  bool // LVM's devices file and the .rpm
	// SELinux loads Debian's policy in permissive mode; denials are in the kernel's log.
	SELinux bool
	// SVM emulates AMD's virtualization, so that the hosts' guests use KVM. It can abort the emulator.
	SVM bool
	// UML runs the hosts as User-Mode Linux, whose guests are fast enough to boot an operating system.
	UML bool
	// Container runs the hosts in namespaces on this machine's kernel. LVM, sanlock and the watchdog are fakes.
	Container bool
}

// ParseProfile reads a list such as "iscsi,rhel".
func ParseProfile(list string) (p Profile, err error) {
	known := map[string]*bool{
		"iscsi": &p.ISCSI, "dlm": &p.DLM, "rhel": &p.RHEL, "selinux": &p.SELinux, "svm": &p.SVM, "uml": &p.UML, "container": &p.Container,
	}
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		if known[name] == nil {
			return p, fmt.Errorf("unknown profile %q; use iscsi, dlm, rhel, selinux, svm, uml or container", name)
		}
		*known[name] = true
	}
	if p.native() && strings.Contains(list, ",") {
		return p, errors.New("the profiles uml and container cannot be combined with others")
	}
	return p, nil
}

// native reports whether the hosts' programs run without emulation. Such hosts are in a private network namespace.
func (p Profile) native() bool { return p.UML || p.Container }

// retryInterval is the pause between two attempts to log in, each of which slows the boot of an emulated host.
func (p Profile) retryInterval() time.Duration {
	if p.Container {
		return 200 * time.Millisecond
	}
	return 2 * time.Second
}

// LeaseExpiry is the time after which the leases of a silent host expire.
func (p Profile) LeaseExpiry() time.Duration {
	if p.Container {
		return containerExpiry
	}
	return p.SanlockExpiry()
}

// SanlockExpiry is that time by sanlock's rule. The fake dates a silent host's last renewal back by the difference.
func (p Profile) SanlockExpiry() time.Duration { return 8*p.IOTimeout() + time.Minute }

// Scale converts a time that emulated hosts need for some work.
func (p Profile) Scale(d time.Duration) time.Duration {
	if p.Container {
		return d / 5
	}
	return d
}

// Device returns the path of LUN 1 or 2 on the hosts.
func (p Profile) Device(lun int) string {
	if p.ISCSI {
		return fmt.Sprintf("/dev/mapper/360000000000000000e0000000001%04d", lun) // the WWID that tgt assigns
	}
	if p.UML {
		return fmt.Sprintf("/dev/ubd%c", 'a'+lun)
	}
	return fmt.Sprintf("/dev/vd%c", 'a'+lun)
}

// IOTimeout is sanlock's io_timeout. Leases of 8 MiB need the default, and so do hosts with busy guests.
func (p Profile) IOTimeout() time.Duration {
	if p.ISCSI || p.UML {
		return 10 * time.Second
	}
	return 2 * time.Second
}

// kernelOptions lifts the rate limit of the kernel's log, which would drop the denials of AppArmor and SELinux.
func (p Profile) kernelOptions() string {
	const logAll = "sysctl.kernel.printk_ratelimit=0"
	if p.SELinux {
		return logAll + " security=selinux"
	}
	return logAll
}

func (p Profile) sectorSize() int64 {
	if p.ISCSI {
		return 4096
	}
	return 512
}

// Without this rule, every lock operation runs udev's rules, which takes an emulated processor up to a second.
const udevScript = `echo 'ENV{DM_LV_NAME}=="lvmlock", OPTIONS:="nowatch"' >/etc/udev/rules.d/99-e2e-lvmlock.rules`

const iscsiScript = `set -e
echo "InitiatorName=iqn.2026-01.test.virtlvm:$(uname -n)" >/etc/iscsi/initiatorname.iscsi
printf 'defaults {\n\tno_path_retry 16\n\tfind_multipaths no\n\tuser_friendly_names no\n}\nblacklist {\n\tdevnode "^vd"\n}\n' >/etc/multipath.conf
sed -i 's,/dev/vd\[b-z\]\$,/dev/mapper/36,' /etc/lvm/lvm.conf
sed -i 's/--sanlock-timeout 2//' /etc/systemd/system/lvmlockd.service.d/e2e.conf
systemctl enable -q iscsid.service open-iscsi.service multipathd.service
systemctl restart lvmlockd.service iscsid.service multipathd.service
for portal in ` + PortalA + ` ` + PortalB + `; do iscsiadm -m node -T ` + targetName + ` -p $portal -o new; done
iscsiadm -m node -o update -n node.startup -v automatic -n 'node.conn[0].timeo.noop_out_timeout' -v 30
systemctl restart open-iscsi.service`

// The token timeout allows for the pauses of an emulated processor.
const dlmScript = `set -e
cat >/etc/corosync/corosync.conf <<E
totem {
	version: 2
	cluster_name: e2e
	token: 30000
}
quorum {
	provider: corosync_votequorum
	two_node: 1
}
nodelist {
$(for n in 1:a 2:b; do printf '\tnode {\n\t\tname: kvm-%s\n\t\tnodeid: %s\n\t\tring0_addr: 10.77.0.%s\n\t}\n' ${n#*:} ${n%:*} ${n%:*}; done)
}
E
systemctl stop lvmlockd.service sanlock.service
systemctl mask -q sanlock.service
systemctl enable -q corosync.service dlm.service
systemctl start corosync.service
until corosync-quorumtool -s | grep -q 'Quorate: *Yes'; do sleep 2; done
systemctl start dlm.service
systemctl start lvmlockd.service`

const devicesFileScript = `set -e
sed -i 's/filter = .*/use_devicesfile = 1/' /etc/lvm/lvm.conf
mkdir -p /etc/lvm/devices
touch /etc/lvm/devices/system.devices`

// ApplyProfile configures the booted hosts. Call it before MakeVG.
func (c *Cluster) ApplyProfile(ctx context.Context) error {
	p := c.Profile
	if p.Container {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	return c.All(func(h *Host) error {
		for _, step := range []struct {
			wanted bool
			script string
		}{{true, udevScript}, {p.ISCSI, iscsiScript}, {p.DLM, dlmScript}, {p.RHEL, devicesFileScript}} {
			if !step.wanted {
				continue
			}
			if _, err := h.Must(ctx, step.script); err != nil {
				return err
			}
		}
		return Eventually(ctx, 2*time.Minute, func() error {
			_, err := h.Must(ctx, "test -b "+p.Device(1)+" -a -b "+p.Device(2))
			return err
		})
	})
}

// DLMMode returns the mode in which the host's kernel has the dlm lock of a volume.
func (h *Host) DLMMode(ctx context.Context, v Volume) (string, error) {
	out, err := h.Must(ctx, "dlm_tool lockdump lvm_"+v.group())
	for line := range strings.Lines(out) {
		switch ours := strings.Contains(line, v.UUID); {
		case ours && strings.Contains(line, " gr EX "):
			return ModeEX, err
		case ours && strings.Contains(line, " gr PR "):
			return ModeSH, err
		}
	}
	return ModeOff, err
}
