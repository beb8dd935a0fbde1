# shellcheck shell=bash
# Three servers with the recipes for nftables and WireGuard keep each other through a stop of one daemon. Each has its own
# network namespace, and its own copy of the units. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
# Without the kernel module, wg-quick starts wireguard-go.
mkdir /dev/net
mknod /dev/net/tun c 10 200
ip link add lan up type bridge

# code_block RECIPE LANGUAGE
code_block() { sed -n "/^ *\`\`\`$2\$/,/^ *\`\`\`\$/{/\`\`\`/d; s/^   //; p}" "/mnt/recipes/$1.md"; }
# adapt N: gives a text that is written for web1 the names, paths and addresses of server N.
adapt() {
    sed -E "s/web1/web$1/; s/(bind = \"10.0.0.|Address = 172.16.0.|vpn_host = )1/\1$1/; s/wg0/wg$1/g
        s/^seeds = .*/seeds = [\"10.0.0.1:7946\", \"10.0.0.2:7946\"]/; s#/etc/nftables#&$1#g
        s#picored(-apply[@.]|\.toml)#picored$1\1#g; s/Directory=picored/&$1/
        s#PRIVATE\+KEY[A-Z+]*#$(cat "/tmp/key$1")#; s#PUBLIC\+KEY[A-Z+]*#$(wg pubkey < "/tmp/key$1")#
        s#^\[node\]#&\nstate_dir = \"/var/lib/picored$1\"\nadmin_socket = \"/run/picored$1/picored.sock\"#"
}
on() { ip netns exec "web$1" "${@:2}"; }
ask() { picored "${@:2}" --socket "/run/picored$1/picored.sock"; }

cd /etc/systemd/system || exit
for n in 1 2 3; do
    ip netns add web$n
    ip link add port$n up master lan type veth peer name eth0 netns web$n
    on $n ip address add 10.0.0.$n/24 dev eth0
    on $n ip link set eth0 up
    on $n ip link set lo up
    (umask 077 && wg genkey > /tmp/key$n && code_block wireguard ini | adapt $n > /etc/wireguard/wg$n.conf)
    mkdir /etc/nftables$n.d
    code_block nftables nft | adapt $n | on $n nft -f -
    { cat /mnt/recipes/wireguard.toml && sed -n '/^\[file/,$p' /mnt/recipes/nftables.toml; } | adapt $n > /etc/picored$n.toml
    for unit in picored{.service,-apply.socket,-apply@.service}; do adapt $n < $unit > "${unit/picored/picored$n}"; done
    for unit in picored$n picored$n-apply@ wg-quick@wg$n; do
        mkdir "$unit.service.d"
        printf '[Service]\nNetworkNamespacePath=/run/netns/web%s\n' $n > "$unit.service.d/network.conf"
    done
done
systemctl daemon-reload
systemctl start wg-quick@wg{1,2,3} picored{1,2,3}

allowed() { on "$1" nft list set inet filter servers4 | grep -o '10\.0\.0\.[0-9]*' | cut -d. -f4 | sort | xargs; }
# peers N: the numbers of server N and of its peers.
peers() { { echo "$1" && on "$1" wg show "wg$1" allowed-ips | sed -n 's#.*172.16.0.\(.*\)/32#\1#p'; } | sort | xargs; }
# knows N SERVERS
knows() { [ "$(allowed "$1")" = "$2" ] && [ "$(peers "$1")" = "$2" ]; }
# A refused connection has crossed the tunnel in both directions.
reaches() { [[ $(on "$1" timeout 10 bash -c ": < /dev/tcp/172.16.0.$2/9" 2>&1) == *refused* ]]; }
shows() { ask "$1" members | grep "^$2 .* $3 " > /dev/null; }
# run_handlers N: returns when both files follow what server N knows.
run_handlers() { { ask "$1" handler run nftables && ask "$1" handler run wireguard; } &> /dev/null; }

# Compiling the handler three times can take minutes on a busy machine.
for _ in $(seq 180); do
    knows 1 "1 2 3" && knows 2 "1 2 3" && knows 3 "1 2 3" && break
    sleep 1
done
for n in 1 2 3; do knows $n "1 2 3" || fail "web$n allows $(allowed $n), and its VPN has $(peers $n)"; done
reaches 1 3 || fail "the tunnel does not work"

systemctl stop picored3
for n in 1 2; do
    wait_for shows $n web3 stopped
    wait_for run_handlers $n
    knows $n "1 2 3" || fail "web$n has dropped the stopped server"
    reaches $n 3 || fail "web$n has lost its tunnel to the stopped server"
done
knows 3 "1 2 3" || fail "the stopped server has dropped the others"
systemctl restart picored2
wait_for run_handlers 2
knows 2 "1 2 3" || fail "web2 has dropped the stopped server after its own restart"

ask 1 forget web3 > /dev/null
for n in 1 2; do wait_for knows $n "1 2"; done

systemctl start picored3
for n in 1 2; do wait_for knows $n "1 2 3"; done
sed -i 's/vpn_key = "[^"]*"/vpn_key = "short"/' /etc/picored3.toml
ask 3 reload > /dev/null
has_omitted() { ask 1 status | grep 'omitted web3' > /dev/null; }
wait_for has_omitted
[ "$(peers 1)" = "1 2" ] || fail "with a malformed key on web3, the VPN of web1 has $(peers 1)"
reaches 1 2 || fail "a malformed key on web3 has broken another tunnel"
echo "a stopped server stays in nftables and WireGuard, a forgotten one does not, and a malformed key is omitted"
