//go:build e2e

package scenario

import "slices"

// everydayGuides lists those that need a second volume group last, because it is slow to remove.
func everydayGuides() []guide {
	return slices.Concat(guidesForGuests(), guidesForOperation(), guidesForStorage())
}

func guidesForGuests() []guide {
	return []guide{{
		page:  "create-guests",
		given: "media debian-netinst.iso windows.iso virtio-win.iso",
		before: map[string]string{
			"clone vm2 vm4":     "off vm2",
			"--snapshot":        "virtlvm snapshot create vm1 before-upgrade",
			"detach vm6":        "off vm6",
			"--network storage": "off vm7; on_both 'ip link add br0 up type bridge; network storage'",
		},
	}, {
		page:  "start-guests",
		given: "create vm2 --tag web; create vm3 --tag web --tag prod; off vm1",
		before: map[string]string{
			"--on kvm-b":       "off vm1",
			"--discard-saved":  "ssh kvm-b virsh -q managedsave vm1",
			"stop vm1 --force": "running vm1",
		},
	}, {
		page: "limit-guests",
	}, {
		page:  "change-guests",
		given: "create vm2; media rescue.iso; virtlvm guest set vm1 --tag env=test",
		before: map[string]string{
			"set vm1 --network br0": "on_both 'ip link add br0 up type bridge'",
			"portgroup=dmz":         `on_both "network lan '<portgroup name=\"dmz\"/>'"`,
			"--remove-network":      "off vm1; virtlvm guest set vm1 --add-network default,mac=52:54:00:f9:8b:56",
		},
		untyped: map[string]string{
			"vlan=42":       "Debian 12 has no VLANs on a Linux bridge",
			"guest console": "it runs until a key is pressed",
		},
	}, {
		page:   "snapshot-guests",
		before: map[string]string{"snapshot list": "virtlvm snapshot create vm1 after-upgrade", "snapshot repair": "off vm1"},
	}, {
		page:   "delete-guests",
		given:  "off vm1; create vm2; create vm3; volume data",
		before: map[string]string{"rename vm1": "create vm1"},
	}}
}

func guidesForOperation() []guide {
	return []guide{{
		page:  "restart-guests",
		given: "create vm2; create vm3",
		before: map[string]string{
			"kill -KILL":       "virtlvm ha enable vm1",
			"virtlvm status\n": "until virtlvm status | grep 'restarted vm1'; do sleep 1; done",
		},
	}, {
		page:  "drain-hosts",
		given: "create vm2; create vm3; running vm3",
		before: map[string]string{
			"! virtlvm host drain": `virtlvm host restore kvm-a; virtlvm guest unregister vm2 --host kvm-a
virsh dumpxml vm2 | sed "s/cache='none'/cache='unsafe'/; s/io='native'//" | virsh -q define /dev/stdin; virsh -q start vm2`,
			"drain kvm-a --": "virtlvm host restore kvm-a",
		},
	}, {
		page:  "monitor",
		given: "echo secret >smtp; echo http://127.0.0.1:8065/hook >chat-url",
		untyped: map[string]string{
			"! virtlvm alarm list": "it shows a failed uplink",
			"notify test":          "no mail server runs",
		},
		before: map[string]string{"hooks --guest": "virtlvm alarm unsilence host/kvm-a"},
	}}
}

func guidesForStorage() []guide {
	return []guide{{
		page:  "manage-volumes",
		given: "template; virtlvm guest create vm2 --image vg_san/debian --linked --memory 512M --start; volume installer drivers old",
		before: map[string]string{
			"detach vm1 vdd":    "off vm1",
			"--cdrom":           "virtlvm guest set vm1 --add-cdrom",
			"volume snapshot":   "running vm1",
			"--overwrite":       "off vm1",
			"vg_san/old --zero": "volume old",
			"volume erase":      "volume old",
			"guest resolve": `create vm4; virtlvm guest unregister vm4 --host kvm-a; virsh dumpxml vm4 | ssh kvm-b virsh -q define /dev/stdin
volume vm4-new; virsh dumpxml vm4 | sed s/vm4-vdb/vm4-new/ | virsh -q define /dev/stdin`,
		},
	}, {
		page:   "back-up-guests",
		before: map[string]string{"--exclude-disk": "data_disk"},
	}, {
		page: "schedule-backups",
		before: map[string]string{
			"backup delete": "backup",
		},
	}, {
		page:  "free-space",
		given: "backup; off vm1; virtlvm backup restore vm1",
	}, {
		page:        "restore-backups",
		needsSecond: true,
		given:       "data_disk; backup; backup",
		before: map[string]string{
			"! virtlvm backup verify": `f=$(latest_image); cp -p $f /root/intact; echo damage >>$f`,
			"backup test":             `cp -p /root/intact $(latest_image); rm /root/intact; virtlvm backup verify vm1`,
			"--to-vg vg_two":          "virtlvm guest delete vm1-test",
			"backup restore vm1\n":    "off vm1",
			"--undo":                  "virtlvm guest detach vm1 vdd --persistent",
		},
	}, {
		page:        "migrate-guests",
		needsSecond: true,
		given:       "create vm2",
		before: map[string]string{
			"guest list":            "running vm1",
			"--to-dir":              "virtlvm guest unregister vm2 --host kvm-a",
			"--to-vg vg_two --disk": "running vm1",
			"virsh migrate":         "running vm1",
		},
	}}
}
