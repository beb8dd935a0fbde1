# A handler for serf that posts its event, for ../one_post.py.
exec curl --silent --fail --json "{\"text\": \"$SERF_EVENT\"}" http://127.0.0.1:8090/
