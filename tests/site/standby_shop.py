"""A shop with PostgreSQL, a worker, a timer and a script for cron. Its jobs record their work in the shared /mnt."""

from database_servers import PostgreSQL
from machines import Machine
from writers import PORT, Application, request, writes_in

UNITS = "/etc/systemd/system"
SQL = """#!/bin/sh
PGPASSWORD=$(cat /srv/shop/password) exec /usr/lib/postgresql/%d/bin/psql -h 127.0.0.1 -U shop -qAtc "$1"
"""
SHOP = f"""import http.server, os, subprocess, time
class Shop(http.server.BaseHTTPRequestHandler):
    def answer(self, statement, status=200):
        done = subprocess.run(["./sql", statement], capture_output=True)
        self.send_response(500 if done.returncode else status)
        self.end_headers()
        self.wfile.write(done.stdout)
    def do_GET(self):
        self.answer("TABLE orders", int(os.environ.get("FRONT_PAGE", 200)))
    def do_POST(self):
        self.answer(f"INSERT INTO orders VALUES ('{{self.path[1:]}}')")
    def log_message(self, *_):
        pass
time.sleep(int(os.environ.get("DELAY", 0)))
http.server.ThreadingHTTPServer(("127.0.0.1", {PORT}), Shop).serve_forever()
"""
WORKER = """#!/bin/sh
trap exit TERM
while sleep 2; do ./sql 'UPDATE orders SET is_mailed = true WHERE NOT is_mailed RETURNING item' >> /mnt/mails; done
"""
JOB = """#!/bin/sh
hostname >> /mnt/%s
while [ -e /mnt/hold ]; do sleep 1; done
"""
SERVICE = "[Service]\nUser=shop\nWorkingDirectory=/srv/shop\nEnvironmentFile=/etc/shop.env\nKillMode=mixed\nExecStart=%s\n"
ENABLED = "[Install]\nWantedBy=multi-user.target\n"


class Shop(Application):
    service, data, databases = "shop", "/srv/shop", ""
    front_page, list_page = "/", "/"
    database = PostgreSQL()

    def install(self, server: Machine) -> None:
        self.database.install(server)
        if server.number == 1:
            self.database.sql(server, "CREATE USER shop PASSWORD 'first'; CREATE DATABASE shop OWNER shop;")
            self.database.sql(server, "SET ROLE shop; CREATE TABLE orders (item TEXT, is_mailed BOOL DEFAULT false)", "shop")

        for path, text in {
            "/srv/shop/sql": SQL % self.database.version,
            "/srv/shop/shop.py": SHOP,
            "/srv/shop/worker": WORKER,
            "/srv/shop/report": JOB % "reports",
            "/srv/shop/send-reminders": JOB % "reminders",
            "/srv/shop/password": "first",
            "/srv/shop/uploads/photo": "photo",
            "/etc/shop.env": "KEY=0\n",
            f"{UNITS}/shop.service": SERVICE % "/usr/bin/python3 shop.py" + ENABLED,
            f"{UNITS}/shop-worker.service": SERVICE % "/srv/shop/worker" + ENABLED,
            f"{UNITS}/shop-report.service": SERVICE % "/srv/shop/report" + "Type=oneshot\n",
            f"{UNITS}/shop-report.timer": "[Timer]\nOnCalendar=yearly\nPersistent=true\n" + ENABLED,
        }.items():
            server.write(path, text)
        server.run("""
            useradd --create-home shop
            chown -R shop: /srv/shop
            chmod +x /srv/shop/{sql,worker,report,send-reminders}
            (umask 0; touch /mnt/{mails,reports,reminders})
            systemctl enable --now shop-worker shop-report.timer
        """)

    def write(self, server: Machine, text: str) -> bool:
        return request(server, "POST", f"/{text}", seconds=5) is not None

    def stored(self, server: Machine, directory: str) -> set[str]:
        return writes_in(self.database.sql(server, "TABLE orders", "shop"))
