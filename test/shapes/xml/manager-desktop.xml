<domain>
  <!-- virt-manager for a Linux desktop, whose disk has an internal snapshot -->
  <description>First line
second line</description>
  {{template "osinfo" "http://ubuntu.com/ubuntu/22.04"}}
  <memory unit='MiB'>64</memory>
  <vcpu current='1'>4</vcpu>
  <os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/><bootmenu enable='yes' timeout='0'/></os>
  <features><acpi/><apic/><vmport state='off'/></features>
  <devices>
    <disk type='block' device='disk'><driver name='qemu' type='qcow2' cache='none'/><source dev=''/><target dev='vda' bus='virtio'/></disk>
    {{template "nat" "virtio"}}
    {{template "spice"}}
    <video><model type='virtio'/></video>
    <watchdog model='i6300esb' action='reset'/>
    {{template "install-devices"}}
  </devices>
</domain>
