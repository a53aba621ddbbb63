<domain>
  <!-- virt-install with an existing LV and a bridge -->
  {{template "osinfo" "http://almalinux.org/almalinux/9"}}
  <memory unit='MiB'>64</memory>
  <os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <clock offset='utc'>{{template "timers"}}</clock>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none' io='native' discard='unmap'/><source dev=''/><target dev='vda' bus='virtio'/>
    </disk>
    <interface type='bridge'><source bridge='{{.Bridge}}'/><model type='virtio'/></interface>
    {{template "install-devices"}}
  </devices>
</domain>
