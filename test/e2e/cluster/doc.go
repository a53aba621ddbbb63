// Package cluster runs KVM hosts (kvm-a, kvm-b and optionally kvm-c) with systemd, libvirtd and a shared volume group.
// It starts and stops them, cuts their power, runs commands on them over ssh, creates volumes and guests, and reads
// locks from lvmlockd and from the leases on disk.
//
// Hosts in QEMU or User-Mode Linux have the real LVM, lvmlockd and sanlock. Container hosts have those of package san.
// All boot from an image that test/e2e/image/build.sh builds. Hardware virtualization is used only where a probe shows
// that it works. Every process is a child of this one and dies with it.
package cluster
