#!/bin/sh
# A stand-in for the CNI plugin of EKS. It gives a pod the same device, routes and rules.
set -eu
config=$(cat)
# The first string with this key in the JSON on stdin.
field() { sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p" | head -n 1; }
allocate() { printf %s "$config" | "$CNI_PATH/host-local"; }

case $CNI_COMMAND in ADD | DEL) ;; *) allocate; exit ;; esac
card=$(printf %s "$config" | field card)
table=$(printf %s "$config" | field table)
device=eni$(printf %.11s "$CNI_CONTAINERID")
saved=/run/$device.address

if [ "$CNI_COMMAND" = DEL ]; then
    if [ -e "$saved" ]; then
        address=$(cat "$saved")
        # A fault may have removed some of these.
        ip -force -batch - 2>/dev/null <<END || true
neighbour delete proxy $address dev $card
rule delete priority 512 to $address
rule delete priority 1536 from $address
link delete $device
END
        rm "$saved"
    fi
    allocate
    exit
fi

address=$(allocate | field address | cut -d / -f 1)
echo "$address" >"$saved"
# The proxy entry answers ARP for the pod, which a VPC does outside the node.
ip -batch - <<END
link add $device up type veth peer name $CNI_IFNAME netns $CNI_NETNS
route add $address dev $device
rule add priority 512 to $address lookup main
neighbour add proxy $address dev $card
END
[ "$table" = main ] || ip rule add priority 1536 from "$address" lookup "$table"
nsenter --net="$CNI_NETNS" ip -batch - <<END
address add $address/32 dev $CNI_IFNAME
link set $CNI_IFNAME up
route add 169.254.1.1 dev $CNI_IFNAME
route add default via 169.254.1.1
neighbour add 169.254.1.1 lladdr $(cat "/sys/class/net/$device/address") dev $CNI_IFNAME
END
cat <<END
{"cniVersion": "0.4.0", "interfaces": [{"name": "$CNI_IFNAME", "sandbox": "$CNI_NETNS"}],
 "ips": [{"version": "4", "address": "$address/32", "interface": 0}]}
END
