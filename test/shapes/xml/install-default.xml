<domain>
  <!-- virt-install for a Linux distribution, with a new disk in the default pool -->
  {{template "osinfo" "http://debian.org/debian/12"}}
  <memory unit='MiB'>64</memory>
  <vcpu>2</vcpu>
  <os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <clock offset='utc'>{{template "timers"}}</clock>
  {{template "no-suspend"}}
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='qcow2' discard='unmap'/><source file=''/><target dev='vda' bus='virtio'/></disk>
    <disk type='file' device='cdrom'><driver name='qemu' type='raw'/><target dev='sda' bus='sata'/><readonly/></disk>
    {{template "nat" "virtio"}}
    {{template "install-devices"}}
  </devices>
</domain>
