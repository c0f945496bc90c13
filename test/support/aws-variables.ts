/**
 * Sets the variables for the client of buckets, and removes all others that begin with `AWS_`: a test uses neither the
 * credentials of the person that runs it nor any service but its own, not even those of a cloud's machine.
 */
export function setAwsVariables(variables: Readonly<Record<string, string>>): void {
  for (const name of Object.keys(process.env)) {
    if (name.startsWith("AWS_")) delete process.env[name];
  }
  Object.assign(process.env, {
    AWS_EC2_METADATA_DISABLED: "true",
    AWS_CONFIG_FILE: "/dev/null",
    AWS_SHARED_CREDENTIALS_FILE: "/dev/null",
    // Nothing listens there: a test that forgets the address of its service reaches no other.
    AWS_ENDPOINT_URL: "http://127.0.0.1:1",
    // A profile's credential_source ignores AWS_EC2_METADATA_DISABLED.
    AWS_EC2_METADATA_SERVICE_ENDPOINT: "http://127.0.0.1:1",
    ...variables,
  });
}
