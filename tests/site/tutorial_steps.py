"""What the operator of tutorial.py types and reads: three Debian servers get nginx, certbot and picored.

The first line of each block of commands says where it is typed. In an output, `...` stands for omitted text.
"""

COPY_FILES = """# On your computer, in the clone
target/release/picored help acme.conf > acme.conf
for server in 203.0.113.1 203.0.113.2 203.0.113.3; do
  scp acme.conf $server:
done
scp target/release/picored 203.0.113.1:
"""

INSTALL_NGINX = """# On web1, web2 and web3
sudo apt-get install -y nginx certbot cron
sudo mkdir -p /srv/www/releases/v1 /srv/www/releases/v2
sudo mkdir -p /var/www/acme /etc/nginx/acme
for release in v1 v2; do
  echo "$release on $(hostname)" |
    sudo tee /srv/www/releases/$release/index.html
done
sudo ln -s releases/v1 /srv/www/current
sudo cp acme.conf /etc/nginx/conf.d/
sudo rm /etc/nginx/sites-enabled/default
sudo systemctl reload nginx
"""

SERVE_HTTPS = r"""# On web1
sudo certbot certonly --non-interactive --agree-tos --email ops@example.org \
  --webroot --webroot-path /var/www/acme --domain www.example.org \
  --deploy-hook 'systemctl reload nginx'
sudo tee /etc/nginx/conf.d/www.conf <<'END'
server {
    listen 443 ssl;
    server_name www.example.org;
    ssl_certificate /etc/letsencrypt/live/www.example.org/fullchain.pem;
    ssl_certificate_key /etc/letsencrypt/live/www.example.org/privkey.pem;
    root /srv/www/current;
    keepalive_time 30s;    # makes browsers reconnect, and so follow DNS
}
END
sudo systemctl reload nginx
"""

INSTALL_PICORED = """# On web1
sudo install picored /usr/local/bin/
"""

START_PICORED = """# On web1
picored help acme-nginx.toml > acme-nginx.toml
sudo install -D -m 644 acme-nginx.toml /etc/picored.d/acme.toml
sudo systemctl enable --now picored
"""

JOIN = """# On your computer
ssh 203.0.113.1 sudo picored join-script 203.0.113.2 --name web2 --refuse-connections > join-web2.sh
ssh 203.0.113.1 sudo picored join-script 203.0.113.3 --name web3 --refuse-connections > join-web3.sh
sh join-web2.sh && sh join-web3.sh
"""

STOP_NGINX = """# On web3
sudo systemctl stop nginx
"""

START_NGINX = """# On web3
sudo systemctl start nginx
"""

INIT_DIALOGUE = """
  Enter takes the answer in brackets. You will see the plan before anything is
  written.
The name that visitors use, such as www.example.org (several with spaces
between), or none: www.example.org
How many servers the site will have [3]: 3
The DNS provider: powerdns, cloudflare, route53, hetzner, ... [none]: rfc2136
The primary name server, HOST or HOST:PORT [127.0.0.1:53]: ns1.example.org
...
Paste it here (it is not shown), or press Enter to write that file later:
  reading the zone, which takes some seconds and changes nothing ...
  looking for the site on this server ...
Where should alerts go? slack, discord, ntfy, ... [none]: ntfy
...
The topic's URL, or Enter for no chat: https://ntfy.example.org/servers
...
Does the site keep uploads or a database on this server? [yes]: no
...
Is this site the only one on ports 80 and 443 of this server? (yes or no): yes

  The plan:
   1  Names        www.example.org
   2  Provider     the name server at ns1.example.org, zone example.org
   3  DNS changes  www.example.org keeps 203.0.113.1
                   the other servers are added while they are healthy
                   the TTL will be 60 s
                   ...
   4  This server  web1
   5  Addresses    203.0.113.1
   6  Check        https://www.example.org/ at 127.0.0.1
   7  Servers      3
   8  Joins        none: this is the first server
   ...

Press Enter to write this, or type the number of a line to change it:
wrote /etc/picored.toml
...
"""

STATUS = """OK: 3 servers, 1 application

www (www.example.org): 3 of 3 servers in DNS
"""

ALERT = """www is down on web3: the check failed (connection refused). web3 is out of DNS:
www.example.org has web1 and web2.
"""
