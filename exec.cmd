@rem The scripts of package.json begin with "exec", which cmd.exe lacks. It finds this file in the working directory.
@%*
